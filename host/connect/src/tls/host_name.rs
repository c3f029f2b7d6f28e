//! Whether a certificate is for a host. Unlike a browser, a database's client reads the common name.

use std::net::IpAddr;

use rustls::pki_types::ServerName;
use x509_parser::prelude::{GeneralName, X509Certificate};

use super::Client;

pub(super) fn is_for(
    certificate: &X509Certificate<'_>,
    host: &ServerName<'_>,
    client: Client,
) -> bool {
    let Ok(extension) = certificate.subject_alternative_name() else {
        return false;
    };
    let (mut names, mut addresses) = (Vec::new(), Vec::new());
    for name in extension.iter().flat_map(|list| &list.value.general_names) {
        match name {
            GeneralName::DNSName(name) => names.push(*name),
            GeneralName::IPAddress(octets) => addresses.push(*octets),
            _ => {}
        }
    }
    let host = host.to_str();
    let address = host.parse().ok().map(|address| match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    });
    let reads_common_name = if address.is_some() && client == Client::Libpq {
        addresses.is_empty()
    } else {
        names.is_empty()
    };
    if reads_common_name {
        let common = certificate.subject().iter_common_name().next();
        names.extend(common.and_then(|name| name.as_str().ok()));
    }
    address.is_some_and(|address| addresses.contains(&&*address))
        || names.iter().any(|name| matches(name, &host))
}

/// A leading `*` stands for one label.
fn matches(pattern: &str, host: &str) -> bool {
    match (pattern.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, rest))) => domain.eq_ignore_ascii_case(rest),
        _ => pattern.eq_ignore_ascii_case(host),
    }
}
