//! Attempts for the HTTP pages, the dashboard, the Consul API and DNS.

use super::Class::{self, Administration, ConsulRead, ConsulRight, Description, Harmless, Probe};
use super::{Api, Attempt, Ids};

/// Each row is `METHOD TARGET [BODY] [or LATE ERROR]`.
struct Routes(Api, Class, &'static str);

const ROUTES: &[Routes] = &[
    Routes(Api::Pages, Probe, "GET /metrics"),
    Routes(Api::Pages, Probe, "GET /health"),
    Routes(Api::MemberPages, Probe, "GET /version \n GET /livez \n GET /readyz"),
    Routes(Api::MemberPages, Harmless, "POST /problems"),
    Routes(Api::Gateway, Administration, "POST /v3beta/auth/user/list {}"),
    Routes(Api::Gateway, Class::Keys, "POST /v3alpha/kv/lease/leases {}"),
    Routes(Api::Dashboard, Probe, "GET /ui/ \n GET /ui/api/session"),
    Routes(Api::Dashboard, Description, "GET /ui/api/cluster"),
    Routes(Api::Dashboard, Class::Unserved, "GET /ui/api/dev"),
    Routes(
        Api::Dashboard,
        Administration,
        "GET /ui/api/view/consul/services
        GET /ui/api/view/consul/service?name=<web>
        GET /ui/api/view/consul/hosts
        GET /ui/api/view/consul/keys
        GET /ui/api/view/consul/key?key=<vault>
        GET /ui/api/view/consul/session?id=$SESSION
        GET /ui/api/view/zookeeper/children?path=</vault>
        GET /ui/api/view/zookeeper/znode?path=</vault>
        GET /ui/api/view/zookeeper/sessions
        GET /ui/api/view/zookeeper/session?id=1",
    ),
    Routes(
        Api::Consul,
        Harmless,
        "GET /v1/status/leader
        GET /v1/status/peers
        GET /v1/catalog/datacenters
        GET /v1/agent/self
        GET /v1/agent/version
        GET /v1/agent/members
        GET /v1/internal/tokenless-agents
        GET /v1/acl/token/self
        GET /v1/acl/default-policy",
    ),
    Routes(
        Api::Consul,
        ConsulRead,
        r#"GET /v1/kv/vault
        GET /v1/kv/?recurse&stale
        PUT /v1/txn [{"KV":{"Verb":"get-tree","Key":"v"}}]
        GET /v1/session/info/$SESSION
        GET /v1/session/node/db
        GET /v1/session/list
        GET /v1/event/list
        GET /v1/catalog/nodes
        GET /v1/catalog/services
        GET /v1/catalog/service/web
        GET /v1/catalog/node/db
        GET /v1/catalog/node-services/db
        GET /v1/health/service/web
        GET /v1/health/checks/web
        GET /v1/health/node/db
        GET /v1/health/state/any
        GET /v1/agent/services
        GET /v1/agent/checks
        GET /v1/agent/service/local
        GET /v1/agent/health/service/id/local
        GET /v1/agent/health/service/name/local"#,
    ),
    Routes(
        Api::Consul,
        ConsulRight,
        r#"PUT /v1/kv/vault changed
        PUT /v1/txn [{"KV":{"Verb":"set","Key":"vault","Value":"<changed>"}}]
        DELETE /v1/kv/vault
        PUT /v1/session/create {"Node":"db","Checks":[]}
        PUT /v1/session/renew/$SESSION
        PUT /v1/session/destroy/$SESSION
        PUT /v1/event/fire/forged
        PUT /v1/catalog/register {"Node":"db","Address":"10.6.6.6"}
        PUT /v1/agent/force-leave/db or No node found
        PUT /v1/catalog/deregister {"Node":"db"}
        GET /v1/operator/raft/configuration
        GET /v1/operator/autopilot/health or FailureTolerance
        DELETE /v1/operator/raft/peer?address=127.0.0.1:9 or not found
        GET /v1/acl/tokens
        PUT /v1/acl/token {}
        GET /v1/acl/token/$TOKEN
        PUT /v1/acl/token/$TOKEN {}
        PUT /v1/acl/token/$TOKEN/clone {}
        DELETE /v1/acl/token/$TOKEN
        GET /v1/acl/policies
        GET /v1/internal/misread-policies
        GET /v1/agent/metrics
        PUT /v1/acl/policy {"Name":"$NEW"}
        GET /v1/acl/policy/$POLICY
        PUT /v1/acl/policy/$POLICY {"Name":"renamed"}
        GET /v1/acl/policy/name/renamed
        DELETE /v1/acl/policy/$POLICY
        GET /v1/acl/roles
        PUT /v1/acl/role {"Name":"$NEW"}
        GET /v1/acl/role/$ROLE
        PUT /v1/acl/role/$ROLE {"Name":"renamed"}
        GET /v1/acl/role/name/renamed
        DELETE /v1/acl/role/$ROLE
        PUT /v1/acl/default-policy {"DefaultPolicy":"deny"}
        PUT /v1/agent/service/register {"Name":"forged"}
        PUT /v1/agent/service/maintenance/local?enable=false
        PUT /v1/agent/maintenance?enable=false
        PUT /v1/agent/check/register {"Name":"forged","TTL":"1h","Status":"passing"}
        PUT /v1/agent/check/fail/service:local
        PUT /v1/agent/check/warn/service:local
        PUT /v1/agent/check/update/service:local {"Status":"passing"}
        PUT /v1/agent/check/pass/service:local
        PUT /v1/agent/check/deregister/service:local
        PUT /v1/agent/service/deregister/local
        PUT /v1/agent/token/default {"Token":""}
        PUT /v1/agent/join/127.0.0.1:9 or join
        PUT /v1/agent/reload
        PUT /v1/acl/bootstrap
        PUT /v1/agent/leave"#,
    ),
];

pub(super) fn all(ids: &Ids) -> Vec<Attempt> {
    let read = agent::Call::Read { read: consul::Read::Node("db".into()), is_stale: true };
    let read = api::consul::link::encode(&read);
    let mut all = vec![Attempt::new(Api::Consul, ConsulRead, "PUT /v1/internal/agent/1", read)];
    for Routes(api, class, rows) in ROUTES {
        for row in rows.lines() {
            let mut halves = row.trim().split(" or ");
            let request = ids.fill(halves.next().unwrap());
            let words: Vec<_> = request.split(' ').collect();
            let attempt = Attempt::new(*api, *class, &words[..2].join(" "), words[2..].concat());
            all.push(Attempt { late_error: halves.next(), ..attempt });
        }
    }
    all.extend(["web.service.consul", "_web._tcp.service.consul", "db.node.consul"].map(dns));
    all
}

/// Returns an address query for a name. The address of the node `db` is a host name that contains
/// the secret.
fn dns(name: &str) -> Attempt {
    let mut query = vec![0, 0, 0, 7, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        query.push(label.len() as u8);
        query.extend(label.bytes());
    }
    query.extend([0, 0, 1, 0, 1]);
    query[1] = query.len() as u8 - 2;
    Attempt::new(Api::Dns, ConsulRead, name, query)
}
