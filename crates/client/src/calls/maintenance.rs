//! Calls for maintenance: compaction, alarms, defragmentation, hashes and leadership transfer.

use crate::client::Client;
use crate::error::Error;
use proto::client::KvClient;
use proto::client::MaintenanceClient;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{
    AlarmMember, AlarmRequest, AlarmResponse, CompactionRequest, CompactionResponse,
    DefragmentRequest, DefragmentResponse, HashKvRequest, HashKvResponse, MoveLeaderRequest,
    MoveLeaderResponse,
};

impl Client {
    /// Drops the history before a revision.
    pub async fn compact(&self, request: CompactionRequest) -> Result<CompactionResponse, Error> {
        self.write(rpc!(KvClient::compact(request))).await
    }

    /// The alarms that are raised.
    pub async fn alarms(&self) -> Result<AlarmResponse, Error> {
        let request = AlarmRequest { action: AlarmAction::Get.into(), ..AlarmRequest::default() };
        self.read(rpc!(MaintenanceClient::alarm(request))).await
    }

    /// Clears an alarm.
    pub async fn disarm(&self, alarm: AlarmMember) -> Result<AlarmResponse, Error> {
        let AlarmMember { member_id, alarm } = alarm;
        let request = AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm };
        self.write(rpc!(MaintenanceClient::alarm(request))).await
    }

    /// Releases unused space on the responding member.
    pub async fn defragment(&self) -> Result<DefragmentResponse, Error> {
        self.write(rpc!(MaintenanceClient::defragment(DefragmentRequest {}))).await
    }

    /// Hashes the responding member's history up to `revision` (0 is the newest).
    pub async fn hash_kv(&self, revision: i64) -> Result<HashKvResponse, Error> {
        self.read(rpc!(MaintenanceClient::hash_kv(HashKvRequest { revision }))).await
    }

    /// Transfers leadership. The request must go to the leader.
    pub async fn move_leader(&self, target_id: u64) -> Result<MoveLeaderResponse, Error> {
        self.write(rpc!(MaintenanceClient::move_leader(MoveLeaderRequest { target_id }))).await
    }
}
