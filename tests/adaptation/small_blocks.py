"""The command line with a small sample and small blocks, so that a few images are streamed."""

from stopgrad import cli, jobs
from stopgrad.adaptation import features, plan

if __name__ == "__main__":
    plan.SAMPLE, features.BLOCK = 52, 24
    jobs._write_report = lambda _: None
    cli.main()
