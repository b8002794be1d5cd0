"""The URLs of the nodes, and the proxy through which each is reached."""

import base64
import ipaddress
import os
import re
from collections.abc import Sequence
from dataclasses import dataclass
from urllib.parse import SplitResult, quote, unquote_to_bytes, urlsplit

from ._errors import BadAddress


@dataclass(frozen=True, repr=False)
class Proxy:
    host: str
    port: int
    authorization: str
    """A whole header line, or nothing."""


@dataclass(frozen=True)
class Address:
    url: str
    is_tls: bool
    host: str
    port: int
    authority: str
    """The value of `Host`."""
    prefix: str
    """The start of each request's target."""
    proxy: Proxy | None


def ip_address(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(host)
    except ValueError:
        return None


def join(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _split(url: str) -> tuple[SplitResult, str, int] | None:
    """The parts, the host in ASCII, and the port."""
    try:
        parts = urlsplit(url.strip())
        host, port = (parts.hostname or "").encode("idna").decode(), parts.port
    except ValueError:
        return None
    if parts.scheme not in ("http", "https") or not re.fullmatch(r"[\w.:%~-]+", host):
        return None
    return parts, host, {"http": 80, "https": 443}[parts.scheme] if port is None else port


def parse_urls(urls: Sequence[str]) -> list[Address]:
    """The errors do not quote a URL, which could contain a secret."""
    addresses = [_address(url) for url in urls or [""]]
    if len({it.is_tls for it in addresses}) > 1:
        raise BadAddress("the URLs mix http and https; use the same scheme for all nodes")
    return addresses


def _address(url: str) -> Address:
    if not (split := _split(url)):
        raise BadAddress("give each node as http://HOST:PORT or https://HOST:PORT")
    parts, host, port = split
    if "@" in parts.netloc or parts.query or parts.fragment:
        raise BadAddress("a URL cannot have credentials, a query or a fragment; use `token`")
    is_tls, proxy = parts.scheme == "https", _proxy_for(parts.scheme, host)
    authority = join(host, port).removesuffix(":443" if is_tls else ":80")
    path = quote(parts.path.rstrip("/"), safe="/%:@!$&'()*+,;=")
    url = f"{parts.scheme}://{authority}{path}"
    return Address(url, is_tls, host, port, authority, url if proxy and not is_tls else path, proxy)


def _variable(name: str) -> str:
    return os.environ.get(name, "").strip() or os.environ.get(name.lower(), "").strip()


def _proxy_for(scheme: str, host: str) -> Proxy | None:
    name, exceptions = "MILLRACE_PROXY", os.environ.get("MILLRACE_NO_PROXY", "")
    url = os.environ.get(name, "").strip()
    if url == "env":
        name = f"{scheme.upper()}_PROXY"
        name = name if _variable(name) else "ALL_PROXY"
        url, exceptions = _variable(name), f"{exceptions},{_variable('NO_PROXY')}"
    if not url:
        return None
    proxy = _parse_proxy(name, url)
    return None if any(_covers(it.strip(), host) for it in exceptions.split(",")) else proxy


def _parse_proxy(name: str, url: str) -> Proxy:
    split = _split(url if "://" in url else f"http://{url}")
    if not split or not re.fullmatch(r"(http://)?([^@/?#]*@)?[^@/?#]+/?", url, re.IGNORECASE):
        raise BadAddress(
            f"{name} must be a URL such as http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, "
            "with special characters percent-encoded; https:// and SOCKS proxies are not supported"
        )
    parts, host, port = split
    if parts.username is None:
        return Proxy(host, port, "")
    secret = base64.b64encode(unquote_to_bytes(f"{parts.username}:{parts.password or ''}"))
    return Proxy(host, port, f"proxy-authorization: Basic {secret.decode()}\r\n")


def _covers(exception: str, host: str) -> bool:
    """A domain includes its subdomains, and a network matches only IP addresses."""
    if exception == "*":
        return True
    if address := ip_address(host):
        try:
            return address in ipaddress.ip_network(exception.strip("[]"), strict=False)
        except ValueError:
            return False
    domain = exception.lower().lstrip(".")
    return bool(domain) and f".{host}".endswith(f".{domain}")
