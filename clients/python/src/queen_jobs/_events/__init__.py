"""What a subscriber adds to a worker."""
