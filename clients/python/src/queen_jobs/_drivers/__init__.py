"""One module for each driver or ORM. `base` has their interface, and `registry` lists them."""
