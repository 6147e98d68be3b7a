"""Translates ``ssl_params`` from OpenSSL's terms to the library's options."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import Any

from .._errors import ParameterError

_TLS = {
    "cipher_list": "cipher_list",
    "max_cert_list": "max_cert_list_bytes",
    "verify_mode": "verify_mode",
    "verify_depth": "verify_depth",
    "cert_file_pem": "cert_file_pem",
    "pkey_file_pem": "pkey_file_pem",
    "ca_file_pem": "ca_file_pem",
}

#: A certificate in a file.
_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.DOTALL)

#: The longest certificate chain, including the node's certificate and the root.
_DEPTH_MAX = 8


def known(names: Mapping[str, str], where: str, key: str) -> str:
    """The library's name for a key of the argument ``where``."""
    if key not in names:
        raise ParameterError(f"{where} has no {key!r}; there are {', '.join(sorted(names))}")
    return names[key]


def tls_options(given: Mapping[str, Any]) -> dict[str, Any]:
    """The library's options for these parameters."""
    options: dict[str, Any] = {}
    for key, value in given.items():
        options[known(_TLS, "ssl_params", key)] = value
    ciphers = options.get("cipher_list")
    if isinstance(ciphers, str):
        # OpenSSL's other words are about versions before 1.3, which nodes do not speak.
        chosen = [name for name in ciphers.split(":") if name.startswith("TLS_")]
        if chosen:
            options["cipher_list"] = ":".join(chosen)
        elif ciphers:
            del options["cipher_list"]
    if "verify_depth" in options:
        # OpenSSL does not count the node's certificate and the root.
        options["verify_depth"] = min(options["verify_depth"] + 2, _DEPTH_MAX)
    if "ca_file_pem" not in options and "cert_file_pem" in options:
        options["ca_file_pem"] = _signers(options["cert_file_pem"])
    return options


def _signers(own: Any) -> bytes:
    """The issuers' certificates, which may follow the node's own in its file."""
    if isinstance(own, bytes) or isinstance(own, str) and "-----BEGIN" in own:
        text = own.encode() if isinstance(own, str) else own
    else:
        with open(os.fspath(own), "rb") as file:
            text = file.read()
    signers = _CERTIFICATE.findall(text)[1:]
    if not signers:
        raise ParameterError(
            "ssl_params: name ca_file_pem, the certificate that signed those of the nodes; or put "
            "it behind the node's own in cert_file_pem"
        )
    return b"\n".join(signers)
