"""Takes, runs and settles jobs. Begin with `main_loop`."""
