"""What a training does beside its steps: keep to a time, end early, judge, compare and log. One file each."""
