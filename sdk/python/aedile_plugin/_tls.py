"""The ``ssl`` module of a built plugin, whose interpreter has no TLS library.

The host makes every connection, and verifies the server's certificate and name. A context only
records the settings that ask for something else, and a request that uses such a context fails.
They cannot fail earlier, because libraries prepare contexts that they never use.
"""

import enum
import sys
from typing import Any, NoReturn

OPENSSL_VERSION = "none (the Aedile host provides TLS)"
OPENSSL_VERSION_INFO = (0, 0, 0, 0, 0)
OPENSSL_VERSION_NUMBER = 0
HAS_SNI = HAS_TLSv1_2 = HAS_TLSv1_3 = True
HAS_ALPN = HAS_NEVER_CHECK_COMMON_NAME = False
PROTOCOL_TLS = PROTOCOL_SSLv23 = 2
PROTOCOL_TLSv1_2 = 5
PROTOCOL_TLS_CLIENT = 16
PROTOCOL_TLS_SERVER = 17
OP_NO_SSLv2 = 0
OP_NO_TICKET = 0x4000
OP_NO_COMPRESSION = 0x20000
OP_NO_SSLv3 = 0x2000000
OP_NO_TLSv1 = 0x4000000
OP_NO_TLSv1_1 = 0x10000000
VERIFY_DEFAULT = 0
VERIFY_X509_STRICT = 0x20
VERIFY_X509_PARTIAL_CHAIN = 0x80000


class VerifyMode(enum.IntEnum):
    """Whether the peer needs a valid certificate."""

    CERT_NONE = 0
    CERT_OPTIONAL = 1
    CERT_REQUIRED = 2


CERT_NONE, CERT_OPTIONAL, CERT_REQUIRED = VerifyMode


class TLSVersion(enum.IntEnum):
    """A version of the protocol."""

    MINIMUM_SUPPORTED = -2
    MAXIMUM_SUPPORTED = -1
    TLSv1 = 0x301
    TLSv1_1 = 0x302
    TLSv1_2 = 0x303
    TLSv1_3 = 0x304


class Purpose(enum.Enum):
    """Which side of a connection a context authenticates."""

    SERVER_AUTH = enum.auto()
    CLIENT_AUTH = enum.auto()


class SSLError(OSError):
    """TLS was used in a way that the host does not offer."""


# Libraries name these in annotations and `except` clauses. Nothing creates them.
SSLCertVerificationError = type("SSLCertVerificationError", (SSLError, ValueError), {})
CertificateError = SSLCertVerificationError
SSLEOFError = type("SSLEOFError", (SSLError,), {})
SSLSyscallError = type("SSLSyscallError", (SSLError,), {})
SSLWantReadError = type("SSLWantReadError", (SSLError,), {})
SSLWantWriteError = type("SSLWantWriteError", (SSLError,), {})
SSLZeroReturnError = type("SSLZeroReturnError", (SSLError,), {})
MemoryBIO = type("MemoryBIO", (), {})
SSLObject = type("SSLObject", (), {})
SSLSession = type("SSLSession", (), {})
SSLSocket = type("SSLSocket", (), {})


class SSLContext:
    """TLS settings. The class attributes describe what the host does."""

    protocol = PROTOCOL_TLS_CLIENT
    check_hostname = True
    hostname_checks_common_name = False
    verify_mode = CERT_REQUIRED
    verify_flags = VERIFY_DEFAULT
    minimum_version = TLSVersion.TLSv1_2
    maximum_version = TLSVersion.MAXIMUM_SUPPORTED
    options = OP_NO_COMPRESSION | OP_NO_SSLv3 | OP_NO_TLSv1 | OP_NO_TLSv1_1
    post_handshake_auth = None

    def __init__(self, protocol: int = PROTOCOL_TLS_CLIENT) -> None:
        if protocol != PROTOCOL_TLS:
            self.protocol = protocol

    def load_default_certs(self, purpose: Purpose = Purpose.SERVER_AUTH) -> None:
        """The host always uses its default authorities."""

    set_default_verify_paths = load_default_certs

    def load_verify_locations(
        self, cafile: Any = None, capath: Any = None, cadata: Any = None
    ) -> None:
        self.cafile = getattr(self, "cafile", None) or custom_authorities(cafile)
        if capath or cadata:
            self.capath, self.cadata = capath, cadata

    def load_cert_chain(self, certfile: Any, keyfile: Any = None, password: Any = None) -> None:
        self.certfile = certfile

    def set_ciphers(self, ciphers: str) -> None:
        self.ciphers = ciphers

    def set_alpn_protocols(self, protocols: list[str]) -> None:
        self.alpn_protocols = None if "http/1.1" in protocols else protocols

    def wrap_socket(self, *_args: Any, **_named: Any) -> NoReturn:
        raise SSLError("a plugin has no sockets; use urllib.request, requests or httpx")

    wrap_bio = wrap_socket


def create_default_context(purpose: Purpose = Purpose.SERVER_AUTH, **locations: Any) -> SSLContext:
    """A context that verifies the peer."""
    is_client = purpose == Purpose.SERVER_AUTH
    context = SSLContext(PROTOCOL_TLS_CLIENT if is_client else PROTOCOL_TLS_SERVER)
    context.load_verify_locations(**locations)
    return context


_create_default_https_context = create_default_context


def _create_unverified_context(*_args: Any, **_named: Any) -> SSLContext:
    context = SSLContext()
    context.check_hostname, context.verify_mode = False, CERT_NONE
    return context


def custom_authorities(cafile: Any) -> Any:
    """``cafile``, unless it is certifi's bundle, which is how libraries ask for the default."""
    certifi = sys.modules.get("certifi")
    return None if cafile and certifi and cafile == certifi.where() else cafile


def unsupported_settings(context: Any) -> list[str]:
    """The names of the settings of ``context`` that differ from the host's."""
    if context is None:
        return []
    # Unit tests have CPython's own contexts, which reveal less.
    names = vars(context) if isinstance(context, SSLContext) else ("check_hostname", "verify_mode")
    return [name for name in names if getattr(context, name) != getattr(SSLContext, name, None)]
