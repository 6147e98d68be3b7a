"""Translates ``ssl_params`` from OpenSSL's terms to the library's options.

eXtremeDB's parameters name no CA, and its certificates name no node. Nodes with such a certificate
still verify each other: each accepts the listed certificates only, by default its own.
"""

from __future__ import annotations

import base64
import binascii
import os
import re
from collections.abc import Collection, Mapping
from typing import Any

from .._errors import ParameterError
from .ranges import Range, whole

_AS_GIVEN = ("cipher_list", "verify_mode", "cert_file_pem", "pkey_file_pem", "ca_file_pem")

#: OpenSSL's switches for old versions and for its buffers, and the key exchange of old versions.
#: Nodes speak TLS 1.3 only, without compression, renegotiation or resumption.
_WITHOUT_EFFECT = ("options", "mode", "tmp_dh")

_CERT_LIST = Range("max_cert_list_bytes", 256, 1 << 16)

#: A certificate in a file.
_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.DOTALL)

#: The longest certificate chain, including the node's certificate and the root.
_DEPTH_MAX = 8


def known(names: Collection[str], where: str, key: str) -> None:
    """Refuses a key that the argument ``where`` does not have."""
    if key not in names:
        raise ParameterError(
            f"unknown key {key!r} in {where}. The valid keys are {', '.join(sorted(names))}"
        )


def tls_options(given: Mapping[str, Any], notes: list[str] | None = None) -> dict[str, Any]:
    """The library's options for these parameters. ``notes`` gets the adjustments."""
    notes = [] if notes is None else notes
    if not isinstance(given, Mapping):
        raise ParameterError("ssl_params must be a dict with cert_file_pem and pkey_file_pem")
    for key in given:
        known([*_AS_GIVEN, *_WITHOUT_EFFECT, "max_cert_list", "verify_depth"], "ssl_params", key)
    options = {key: given[key] for key in _AS_GIVEN if given.get(key) not in (None, "")}
    options |= _CERT_LIST.fitted("max_cert_list", given.get("max_cert_list"), notes)
    ciphers = options.get("cipher_list")
    if isinstance(ciphers, str):
        # OpenSSL's other words are about versions before 1.3, which nodes do not speak.
        chosen = [name for name in re.split("[:, ]", ciphers) if name.startswith("TLS_")]
        if chosen:
            options["cipher_list"] = ":".join(chosen)
        else:
            del options["cipher_list"]
    if (depth := given.get("verify_depth")) not in (None, -1):  # OpenSSL's -1 is its default
        # OpenSSL does not count the node's certificate and the root.
        options["verify_depth"] = min(whole("verify_depth", depth) + 2, _DEPTH_MAX)
    if "cert_file_pem" in options:
        options.setdefault("pkey_file_pem", options["cert_file_pem"])
        options |= _trust(options, notes)
    return options


def _trust(options: Mapping[str, Any], notes: list[str]) -> dict[str, Any]:
    """The options that say which certificates of other nodes count."""
    own, listed = options["cert_file_pem"], options.get("ca_file_pem")
    chain = _certificates(own)
    if listed is None and chain and _is_version_1(chain[0]):
        # The library would blame ca_file_pem, in whose place this certificate stands.
        raise ParameterError(
            "ssl_params: cert_file_pem holds an X.509 v1 certificate, but nodes need v3. "
            "Generate one for the same key with `openssl req -x509 -key KEY.pem -subj "
            "/CN=quorate -addext subjectAltName=DNS:quorate -days 3650 -out CERT.pem`"
        )
    if whole("verify_mode", options.get("verify_mode", 1)) == 0:
        notes.append(
            "ssl_params: verify_mode is 0, so connections are encrypted but nodes are not "
            "authenticated. Omit verify_mode to verify certificates"
        )
        return {"ca_file_pem": listed or own}
    if chain and _names_no_node(chain[0]):
        if listed is None:
            notes.append(
                "ssl_params has no ca_file_pem, so only nodes with the same cert_file_pem can "
                "connect. If each node has its own certificate, put them all in ca_file_pem"
            )
            return {"verify_mode": "pinned", "ca_file_pem": own if len(chain) == 1 else chain[0]}
        if _decoded(chain[0]) in map(_decoded, _certificates(listed)):
            return {"verify_mode": "pinned"}
    if listed is not None or not chain:
        return {"ca_file_pem": listed or own}  # the library names a file that it cannot use
    if len(chain) == 1:
        raise ParameterError(
            "ssl_params: the CA certificate is missing. Set ca_file_pem to the certificate that "
            "signed the nodes' certificates, or append it to cert_file_pem"
        )
    return {"ca_file_pem": b"\n".join(chain[1:])}


def _certificates(source: Any) -> list[bytes]:
    """The certificates in a text or a file; none if it cannot be read."""
    text = source.encode() if isinstance(source, str) else source
    if not (isinstance(text, bytes) and b"-----BEGIN" in text):
        try:
            with open(os.fspath(source), "rb") as file:
                text = file.read(1 << 20)
        except (OSError, TypeError, ValueError):
            return []
    return _CERTIFICATE.findall(text)


def _decoded(certificate: bytes) -> bytes:
    try:
        return base64.b64decode(certificate.split(b"-----")[2])
    except binascii.Error:
        return b""


def _is_version_1(certificate: bytes) -> bool:
    """In DER, two nested sequences begin with the version, or in v1 with the serial number."""
    header = rb"\x30(?:[\x00-\x7f]|\x81.|\x82..)"
    return re.match(header * 2 + rb"\x02", _decoded(certificate), re.DOTALL) is not None


def _names_no_node(certificate: bytes) -> bool:
    """Whether this is a certificate without a name like ``node-0.quorate``. In DER it is a
    sequence, in which names stand as plain text."""
    der = _decoded(certificate)
    return der.startswith(b"\x30") and not re.search(rb"node-\d+\.quorate", der)
