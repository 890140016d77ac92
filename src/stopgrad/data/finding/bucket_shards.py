"""Find the shards that a URL names: a folder, one object, or a pattern."""

import re
from glob import has_magic

from stopgrad._utils.extras import require
from stopgrad.data.files.buckets.listing import Listing
from stopgrad.data.files.storage import Url
from stopgrad.errors import UsageError


def find_bucket_shards(pattern: Url) -> tuple[list[str], Listing]:
    """Do `find_shards` in a bucket. Also return a listing that has the shards."""
    text = str(pattern)
    if re.search(r"[{*?[]", text.split("/")[2]):
        raise UsageError(f"data webdataset: {text}: the name of the bucket cannot be a pattern")
    if "{" in text:
        patterns = list(require("braceexpand", "data").braceexpand(text))
    else:
        patterns = [text if has_magic(text) or pattern.is_file() else f"{text}/**/*.tar"]
    listing = Listing(re.split(r"[{*?[]", text if "{" in text else patterns[0])[0])
    found: list[str] = []
    for each in patterns:
        if has_magic(each):
            expression = re.compile(require("fsspec.utils", "buckets").glob_translate(each))
            found += filter(expression.match, (listing.prefix + name for name in listing.names))
        elif listing.get(each) is None:
            raise UsageError(f"data webdataset: {each}: no such file")
        else:
            found.append(each)
    if not found:
        raise UsageError(f"data webdataset: {text}: no shards (*.tar) found")
    return list(dict.fromkeys(found)), listing
