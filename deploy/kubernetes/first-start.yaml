# Makes the first three pods create a new cluster. Delete it once they are ready: from then on a pod with an empty volume
# joins the cluster, and pods that have all lost their volumes do not serve an empty store.
apiVersion: v1
kind: ConfigMap
metadata:
  name: trimaran-first-start
data:
  TRIMARAN_JOIN: ""
  TRIMARAN_INITIAL_CLUSTER: "trimaran-0=http://trimaran-0.trimaran-peers:2380,\
    trimaran-1=http://trimaran-1.trimaran-peers:2380,\
    trimaran-2=http://trimaran-2.trimaran-peers:2380"
