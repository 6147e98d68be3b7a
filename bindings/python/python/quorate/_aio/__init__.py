"""The sessions and recipes of ``quorate.aio``."""
