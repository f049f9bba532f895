//! Connects to other members.

use anneal_store::{
    network::{Addressee, Purpose},
    replica::Replica,
};
use tonic::{Status, transport::Channel};

/// Returns the channel to a member, and the addressee for requests on that channel.
pub(super) fn connect(replica: &Replica, member_id: u64) -> Result<(Channel, Addressee), Status> {
    let membership = replica.membership();
    let node = membership.get_node(&member_id);
    let node = node.ok_or_else(|| Status::not_found("the member was removed"))?;
    let address = replica.roster().address_of(member_id, node);
    let channel = replica.channels().get(&address, Purpose::Calls);
    let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
    let addressee = Addressee {
        cluster_id: replica.addressee().cluster_id.clone(),
        member_id,
    };
    Ok((channel, addressee))
}
