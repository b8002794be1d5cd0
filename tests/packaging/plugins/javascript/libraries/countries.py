"""Writes a GeoIP database with two ranges that are reserved for documentation."""

from mmdb_writer import MMDBWriter
from netaddr import IPSet

writer = MMDBWriter(ip_version=6, ipv4_compatible=True)
writer.insert_network(IPSet(["192.0.2.0/24"]), {"country": {"iso_code": "FR"}})
writer.insert_network(IPSet(["2001:db8::/32"]), {"country": {"iso_code": "JP"}})
writer.to_db_file("countries.mmdb")
