# Configuration for trimaran.service. The keys are the flags of `trimaran server`; see trimaran-server(1).
#
# By default, this creates a single-member cluster that is only reachable from this machine. Configure the members
# before starting the service for the first time, because a member with existing data ignores `initial-cluster` and `join`.
data-dir: /var/lib/trimaran
listen-client-urls: http://127.0.0.1:2379
listen-peer-urls: http://127.0.0.1:2380
log-level: info

# For a three-member cluster, replace the two URLs above with the following settings. You can create the certificates
# with `trimaran certs`. They must be readable by the trimaran user.
#name: n1
#listen-client-urls: https://10.0.0.1:2379,https://127.0.0.1:2379
#listen-peer-urls: https://10.0.0.1:2380
#initial-cluster: n1=https://10.0.0.1:2380,n2=https://10.0.0.2:2380,n3=https://10.0.0.3:2380
#client-transport-security:
#  cert-file: /etc/trimaran/n1.crt
#  key-file: /etc/trimaran/n1.key
#  trusted-ca-file: /etc/trimaran/ca.crt
#  client-cert-auth: true
#peer-transport-security:
#  cert-file: /etc/trimaran/n1.crt
#  key-file: /etc/trimaran/n1.key
#  trusted-ca-file: /etc/trimaran/ca.crt
