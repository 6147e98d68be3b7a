"""A replicated name server for unchanged Pyro4 and Pyro5 applications, and shared objects for them.

``python -m quorate.naming`` runs a name server, and ``serve`` starts one within an application.
``offer`` lets Pyro's clients call a shared object. They need Pyro4 or Pyro5, and either library
serves the clients of both.
"""

from __future__ import annotations

from ._errors import NamingError, PyroMissingError
from ._offers import Offer, offer
from ._server import NameServer, serve

__all__ = ["NameServer", "NamingError", "Offer", "PyroMissingError", "offer", "serve"]
