"""The private parts of ``quorate.aio``: requests of databases, sessions and recipes."""
