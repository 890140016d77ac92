"""Share work on files among threads, processes and the ranks of a job."""
