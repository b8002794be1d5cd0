"""The README adds the other modules."""
