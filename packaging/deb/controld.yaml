# /etc/controld/controld.yaml: what an operator decides about this peer. Every key
# is here with its default. Remove the # before a key to change it, then run
# `systemctl reload controld` (logLevel) or `systemctl restart controld` (the rest;
# one peer at a time, and see `controld status` before the next).
# What the whole cluster agrees on (networks, NodePorts, virtual address) is set by
# `controld init` and handed to each peer that joins; it is in peer.json. What
# controld writes itself (identity, certificates, data) is under /var/lib/controld.

# Name of this peer, unique among the peers: a DNS name in lower case. Empty: the
# host name in lower case. Read by init and join; a peer keeps the name that it
# joined with.
#name: ""

# Address at which the other peers, nodes and clients reach this host. Empty: init
# and join choose it, or are told by --advertise. Read by them; a peer keeps it.
#advertiseAddress: ""

# Address that the ports below are bound to: 0.0.0.0 for every IPv4 address.
#listenAddress: 0.0.0.0

# The Kubernetes API, etcd's API (client certificates), and the other peers (mutual
# TLS). Set them before init or join: other peers and nodes remember them.
#apiPort: 6443
#etcdPort: 2379
#peerPort: 2380

# Everything that must survive: raft log and store, certificates, identity. The
# service may write below /var/lib/controld alone; another place needs a drop-in for
# controld.service with ReadWritePaths= and AssertPathExists=.
#stateDir: /var/lib/controld

# Audit log: who changed what, read Secrets or opened a stream into a pod, without
# bodies; ten files of 100 MB, 30 days. "none" switches it off.
#auditLog: /var/lib/controld/audit/audit.log

# An audit.k8s.io/v1 Policy in place of the built-in one, and a kubeconfig of a server
# that gets the events too, in batches.
#auditPolicy: ""
#auditWebhook: ""

# Kubernetes' features by name, and versions of its API (GROUP/VERSION, or api/all,
# api/ga, api/beta, api/alpha), for example {MutatingAdmissionPolicy: false} and
# {resource.k8s.io/v1beta1: true}. A name that does not exist is refused. Set these and
# the files below alike on every peer; files are absolute paths which the user controld
# may read. See /usr/share/doc/controld/docs/api.md.
#featureGates: {}
#runtimeConfig: {}

# Encryption at rest: an EncryptionConfiguration, mode 0600 and owned by controld, read
# again when it changes.
#encryptionConfig: ""

# Who a client is, beside certificates and ServiceAccounts: an AuthenticationConfiguration
# (OIDC and other issuers of JWTs), read again when it changes, and a kubeconfig of a
# server that answers TokenReviews.
#authenticationConfig: ""
#authenticationWebhook: ""

# What a client may do: an AuthorizationConfiguration, read again when it changes, in
# place of the authorizers Node and RBAC; it has to name these two.
#authorizationConfig: ""

# Admission plugins beside those that are on by default, and an AdmissionConfiguration.
#enableAdmissionPlugins: []
#disableAdmissionPlugins: []
#admissionConfig: ""

# Together, how many requests are served at once; priority and fairness divides them.
#maxRequestsInFlight: 400
#maxMutatingRequestsInFlight: 200

# For how long at least a silent leader is waited for: 750ms to 5s. Raise it where leaders
# change though no host has failed, as with thousands of nodes on peers of few processors.
# When one does fail, there is no leader for up to five times as long, and writes wait or fail.
# Change it on every peer, one after the other: while they differ, a leader that is cut off
# may keep the virtual address for some seconds beside the next one.
#electionTimeout: 750ms

# How long a node may be silent before it counts as unreachable: 2s to 1h. The
# leader's value counts, so set it alike on every peer.
#nodeMonitorGracePeriod: 40s

# How long pods stay bound to a node that is unreachable or not ready when they say
# nothing else by a toleration: 0s to 24h, in whole seconds. It is written into each pod
# by the peer that takes its creation, so set it alike on every peer.
#podEvictionWait: 5m

# Free addresses of the nodes' segment for Services of type LoadBalancer: ranges, networks
# and single ones, for example ["192.0.2.100-192.0.2.120"]. They are the AddressPool
# "default"; others are made with kubectl. The leader's value counts, so set it alike on
# every peer. See /usr/share/doc/controld/docs/loadbalancers.md.
#loadBalancerAddresses: []

# How many objects a controller handles at once, by its name in `controld status`
# without "controller/", for example {deployment: 10}. 1 to 1000 each.
#workers: {}

# How many requests a second each controller makes at most (0 to 100000; 0: no limit
# but the API server's priority and fairness), and how many of them at once (0: twice
# as many).
#controllerQPS: 0
#controllerBurst: 0

# The path of a KubeSchedulerConfiguration (kubescheduler.config.k8s.io/v1), as
# kube-scheduler reads it: profiles, plugins with weights and arguments. The leader's
# counts, so have the same file on every peer. Empty: the defaults.
#schedulerConfig: ""

# Snapshots of the store: every peer takes one each snapshotInterval (1m to 744h; 0s:
# none), with all objects of the cluster in it, and keeps the newest snapshotKeep of them
# in snapshotDirectory; those of other clusters are left alone. Another directory needs a
# drop-in for controld.service with ReadWritePaths=. See
# /usr/share/doc/controld/docs/backup.md.
#snapshotInterval: 1h
#snapshotKeep: 24
#snapshotDirectory: /var/lib/controld/snapshots

# The leader also copies each of its snapshots to a bucket of an S3-compatible object store,
# and keeps snapshotKeep of them there. Credentials are in files that the user controld may
# read and others may not. For example:
# {endpoint: "https://s3.example.org", bucket: backups, prefix: "cluster-a/", region: "",
#  caFile: "", accessKeyFile: /etc/controld/s3-access, secretKeyFile: /etc/controld/s3-secret}
#snapshotS3: {}

# And to a directory of another host by SFTP, whose host key must be this one. For example:
# {address: "backup.example.org:22", user: backup, directory: /srv/cluster-a,
#  keyFile: /etc/controld/backup-key, hostKey: "ssh-ed25519 AAAA..."}
#snapshotSSH: {}

# The supply, packages and images, is on every peer in /var/lib/controld/supply, which may be
# a disk of its own. It takes supplyLimit at most, and leaves 2 GiB of the disk. What is
# superseded and has been unused for supplyKeep is collected (0s: never). See
# /usr/share/doc/controld/docs/supply.md and
# /usr/share/doc/controld/docs/supply-garbage-collection.md.
#supplyLimit: 100Gi
#supplyKeep: 720h

# debug, info, warn or error.
#logLevel: info
