//! The spellings of a security group rule that Neutron treats as equal.

use anneal_provider_core::value::{as_number, as_text};
use serde_json::{Value, json};

use crate::cidr::network_of;

/// The protocol names that Neutron accepts, with their IANA numbers.
const PROTOCOLS: [(&str, u8); 24] = [
    ("hopopt", 0),
    ("icmp", 1),
    ("igmp", 2),
    ("ipip", 4),
    ("tcp", 6),
    ("egp", 8),
    ("udp", 17),
    ("dccp", 33),
    ("ipv6-encap", 41),
    ("ipv6-route", 43),
    ("ipv6-frag", 44),
    ("rsvp", 46),
    ("gre", 47),
    ("esp", 50),
    ("ah", 51),
    ("ipv6-icmp", ICMP_V6),
    ("icmpv6", ICMP_V6),
    ("ipv6-nonxt", 59),
    ("ipv6-opts", 60),
    ("ospf", 89),
    ("vrrp", 112),
    ("pgm", 113),
    ("sctp", 132),
    ("udplite", 136),
];
const ICMP_V6: u8 = 58;

/// Returns `rule` in a form that is equal for all of its spellings.
pub(super) fn canonical(rule: &Value) -> Value {
    let mut rule = rule.clone();
    let text = |value: &Value| as_text(value).filter(|text| !text.is_empty());
    rule["protocol"] = json!(text(&rule["protocol"]).map(|name| {
        let name = name.to_lowercase();
        let known = PROTOCOLS.iter().find(|(known, _)| *known == name);
        match known.map(|(_, number)| *number).or(name.parse().ok()) {
            Some(1) if rule["ethertype"] == "IPv6" => ICMP_V6.to_string(),
            Some(number) => number.to_string(),
            None => name,
        }
    }));
    let mut ports = ["port_range_min", "port_range_max"].map(|key| as_number(&rule[key]));
    if ports == [Some(1.0), Some(65535.0)] {
        ports = [None; 2];
    }
    [rule["port_range_min"], rule["port_range_max"]] = ports.map(|port| json!(port));
    let prefix = text(&rule["remote_ip_prefix"]).map(|prefix| network_of(&prefix));
    rule["remote_ip_prefix"] = json!(prefix.filter(|prefix| !prefix.ends_with("/0")));
    rule
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_spellings_of_the_same_rule_are_equal() {
        let rules = [
            vec![
                json!({ "protocol": "tcp" }),
                json!({ "protocol": "TCP", "port_range_min": 1, "port_range_max": "65535" }),
                json!({ "protocol": 6, "remote_ip_prefix": "0.0.0.0/0" }),
            ],
            vec![json!({ "protocol": "tcp", "port_range_min": 1, "port_range_max": 65534 })],
            vec![json!({ "protocol": "icmp" }), json!({ "protocol": "1" })],
            ["icmp", "icmpv6", "ipv6-icmp", "58"]
                .map(|name| json!({ "protocol": name, "ethertype": "IPv6" }))
                .into(),
            vec![json!({}), json!({ "protocol": "", "remote_ip_prefix": "" })],
            vec![json!({ "protocol": "icmp", "port_range_min": 0 })],
        ];
        for (index, spellings) in rules.iter().enumerate() {
            for (other_index, others) in rules.iter().enumerate() {
                for spelling in spellings {
                    let is_same = canonical(spelling) == canonical(&others[0]);
                    assert_eq!(is_same, index == other_index, "{spelling}, {}", others[0]);
                }
            }
        }
    }
}
