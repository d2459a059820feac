//! Implements `upgrade`, which shows and raises the cluster version.

use super::fan_out::{Reached, query_members};
use crate::args::UpgradeCommand;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::write;
use crate::print;
use client::own::{FinishUpgradeRequest, UpgradeStatusRequest};
use client::wire::MemberListRequest;
use diagnosis::upgrade::Upgrade;

pub(crate) async fn run(command: &UpgradeCommand, context: &ClientContext) -> Result<(), Failure> {
    let mut status = context.client.send(UpgradeStatusRequest {}).await?;
    let upgrade = Upgrade::new(&status);
    if matches!(command, UpgradeCommand::Finish) && upgrade.is_under_way() {
        if !upgrade.awaited.is_empty() {
            let names = upgrade.awaited.join(", ");
            return Err(Failure::error(format!("{upgrade}\n  try: upgrade or remove {names}")));
        }
        context.client.send(FinishUpgradeRequest { cluster_version: upgrade.target }).await?;
        status = context.client.send(UpgradeStatusRequest {}).await?;
    }
    let members = context.client.send(MemberListRequest { linearizable: false }).await?.members;
    let id = async |it: Reached| Some(it.status.header?.member_id);
    let reached: Vec<u64> =
        query_members(context, &members, id).await.into_iter().flatten().collect();
    write(print::status::upgrade(context.format, &status, &reached))
}
