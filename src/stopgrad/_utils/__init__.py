"""Small helpers that know nothing of images or methods. Import each from its own module."""
