"""A package of the plugin, with data and a module that is imported by name."""
