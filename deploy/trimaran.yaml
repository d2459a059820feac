# The settings of trimaran.service. The keys are the flags of `trimaran server`: see trimaran-server(1).
#
# As it stands, this is a cluster of one node that only this machine can reach. Choose the members before the first
# start: a node that has data ignores `initial-cluster` and `join`.
data-dir: /var/lib/trimaran
listen-client-urls: http://127.0.0.1:2379
listen-peer-urls: http://127.0.0.1:2380
log-level: info

# For one of three members, replace the two URLs above with these settings. The user trimaran must be able to read
# the files, which `trimaran certs` can create.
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
