"""Stores jobs and flows, and asks about them."""
