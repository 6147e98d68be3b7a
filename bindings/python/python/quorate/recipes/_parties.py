"""Groups whose members are ephemeral znodes."""

from __future__ import annotations

import uuid
from collections.abc import Iterator
from contextlib import suppress
from functools import partial

from .._errors import ParameterError
from .._native import forked
from ..zookeeper import NodeExistsError, NoNodeError, Session, SessionBase, SessionExpiredError
from ._claims import Claim
from ._names import child, children, encoded, identifiers, normal
from ._waits import repeat_in_doubt

_MEMBER = "__party__"


class _Membership:
    def __init__(self, session: SessionBase, path: str, identifier: object, suffix: str) -> None:
        self.client = session
        self.path = normal(path)
        self.data = encoded(identifier)
        self._suffix = suffix
        self._begin_process()

    def _begin_process(self) -> None:
        self._name_anew()
        #: The session of the last ``join``.
        self._joined_in: Session | None = None
        self._member: Claim | None = None
        self._depth = forked()

    def _notice_fork(self) -> None:
        """A child is another member. Under its parent's name it would delete the parent's znode."""
        if self._depth != forked():
            self._begin_process()

    def _name_anew(self) -> None:
        self.node = uuid.uuid4().hex + self._suffix
        self.create_path = child(self.path, self.node)

    @property
    def participating(self) -> bool:
        """True from ``join`` until ``leave``, while the cluster cannot have ended the session.
        Once it is False, the member has left, even if the session recovers."""
        self._notice_fork()
        member = self._member
        if member is not None and member.lease.left() <= 0:
            member.give_up()
        return member is not None and not member.is_given_up

    def join(self) -> None:
        """Becomes a member. A second call, also after an error, adds no second member."""
        self._notice_fork()
        session, former = self.client._present(), self._member
        if former is not None and former.is_given_up:
            if former.session is session:
                repeat_in_doubt(former.delete_if_found)
            self._member = None
            self._name_anew()  # the deletion in the background must not hit the new znode
        elif self._joined_in not in (None, session):
            self._member = None
            self._name_anew()  # the znode of the former session may still exist, and end later
        self._joined_in = session
        create = partial(session.create, self.create_path, self.data, ephemeral=True, makepath=True)
        with suppress(NodeExistsError):
            repeat_in_doubt(create)
        member = self._member or Claim(session, self.path, self.data)
        member.prefix = self.node
        if not member.lease.begin_at_once():
            repeat_in_doubt(session.sync)
        self._member = member

    def leave(self) -> bool:
        """Ends the membership. False if there was none."""
        self._notice_fork()
        if self._member is not None and self._member.is_given_up:
            return False
        attempts = 0

        def delete() -> None:
            nonlocal attempts
            attempts += 1
            self.client.delete(self.create_path)

        try:
            repeat_in_doubt(delete)
            was_member = True
        except (NoNodeError, SessionExpiredError):
            was_member = attempts > 1 and self._member is not None
        self._member = None
        return was_member


class Party(_Membership):
    """A group of members. Iterating gives their identifiers, and ``len`` their number.

    When a member's session expires, it leaves the party and does not come back by itself.
    """

    def __init__(self, session: SessionBase, path: str, identifier: object = None) -> None:
        super().__init__(session, path, identifier, _MEMBER)

    def _members(self) -> list[str]:
        return [name for name in children(self.client, self.path) if _MEMBER in name]

    def __iter__(self) -> Iterator[str]:
        return iter(identifiers(self.client, self.path, self._members()))

    def __len__(self) -> int:
        return len(self._members())


class ShallowParty(_Membership):
    """A ``Party`` whose identifiers are part of the znodes' names, so one read lists them all.

    When a member's session expires, it leaves the party and does not come back by itself.
    """

    def __init__(self, session: SessionBase, path: str, identifier: object = None) -> None:
        name = encoded(identifier).decode()
        if "/" in name:
            raise ParameterError(
                f"the identifier {name!r} contains a slash, which ShallowParty does not allow. "
                "Use Party instead"
            )
        super().__init__(session, path, identifier, f"-{name}")

    def __iter__(self) -> Iterator[str]:
        return (name.split("-", 1)[-1] for name in children(self.client, self.path))

    def __len__(self) -> int:
        return len(children(self.client, self.path))
