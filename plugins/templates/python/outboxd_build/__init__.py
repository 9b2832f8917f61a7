"""Builds the plugin. `./build` runs it with your own Python."""
