"""A classifier on images of another lab, lamp or camera."""
