"""The parts of ``quorate.exdb`` that need none of its classes. They never import it."""
