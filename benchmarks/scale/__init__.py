"""What `adapt` and `embed` cost for very many images."""
