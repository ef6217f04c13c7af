# /etc/controld/controld.yaml configures this peer. Every key is listed with its default.
# To change a key, remove the # before it. controld keeps its identity, certificates and
# data under /var/lib/controld.
#
# The keys in the first part belong to this host. Apply them with
# `systemctl restart controld`, or logLevel with `systemctl reload controld`.

# Unique name of this peer, as a lowercase DNS name. If empty, the host name in lower case
# is used. Only init and join read this key; a peer keeps its name afterwards.
#name: ""

# Address at which other peers, nodes and clients reach this host. If empty, init and join
# use --advertise or detect it. A peer keeps its address afterwards.
#advertiseAddress: ""

# Address that the ports below are bound to: 0.0.0.0 for every IPv4 address.
#listenAddress: 0.0.0.0

# Ports of the Kubernetes API, the etcd API (client certificates) and peer traffic (mutual
# TLS). Set them before init or join, because other hosts store them.
#apiPort: 6443
#etcdPort: 2379
#peerPort: 2380

# Addresses that replace listenAddress for the etcd API and for peer traffic. "none"
# closes the etcd port, which only etcdctl and other etcd clients use. The address for
# peer traffic must be the advertised address, or 0.0.0.0.
#etcdListenAddress: ""
#peerListenAddress: ""

# Directory for the Raft log, store, certificates and identity. The service can write only
# under /var/lib/controld; another directory needs a drop-in for controld.service with
# ReadWritePaths= and AssertPathExists=.
#stateDir: /var/lib/controld

# Path of the audit log, or "none" to disable it. It records changes, reads of Secrets and
# streams into pods, without bodies. Up to ten files of 100 MB are kept for 30 days.
#auditLog: /var/lib/controld/audit/audit.log

# EncryptionConfiguration file for encryption at rest. It must have mode 0600 and be owned
# by controld, and is reloaded when it changes.
#encryptionConfig: ""

# Directory for this peer's snapshots. Another directory needs a drop-in for
# controld.service with ReadWritePaths=.
#snapshotDirectory: /var/lib/controld/snapshots

# The supply (the built-in registry and apt repository) is stored on every peer in
# /var/lib/controld/supply, which may be a separate disk. It uses at most supplyLimit, and
# leaves 2 GiB of the disk free. See /usr/share/doc/controld/docs/applications/supply.md.
#supplyLimit: 100Gi

# debug, info, warn or error.
#logLevel: info

# The remaining keys have one value for the whole site, and the files that they name are
# copied to all peers. Edit a key on any one peer, and run `systemctl reload controld`.
# Where a key needs it, the peers then restart one at a time. A key that is left out has
# the site's value, so write the default to return to it. `controld config` shows the values
# that apply. See /usr/share/doc/controld/docs/operate/site-configuration.md.

# Unused addresses on the nodes' L2 network for Services of type LoadBalancer: ranges,
# CIDRs or single addresses, for example ["192.0.2.100-192.0.2.120"]. They form the
# AddressPool "default". See /usr/share/doc/controld/docs/networking/loadbalancers.md.
#loadBalancerAddresses: []

# An audit.k8s.io/v1 Policy file that replaces the built-in policy, and the kubeconfig of
# a webhook that also receives the events, in batches.
#auditPolicy: ""
#auditWebhook: ""

# Kubernetes feature gates and API versions (GROUP/VERSION, api/all, api/ga, api/beta or
# api/alpha), for example {MutatingAdmissionPolicy: false} and
# {resource.k8s.io/v1beta1: true}. Unknown names and unsupported gates are rejected.
# Files need absolute paths and must be readable by the user controld. See
# /usr/share/doc/controld/docs/reference/api.md.
#featureGates: {}
#runtimeConfig: {}

# Authentication in addition to certificates and ServiceAccounts: an
# AuthenticationConfiguration file for OIDC and other JWT issuers, which is reloaded when
# it changes, and the kubeconfig of a TokenReview webhook.
#authenticationConfig: ""
#authenticationWebhook: ""

# The LDAP server or Active Directory for `kubectl tripod login`. For example:
# {urls: ["ldaps://ldap.example.com"], caFile: /etc/controld/ldap-ca.crt,
#  bindDN: "cn=tripod,dc=example,dc=com", bindPasswordFile: /etc/controld/ldap-password,
#  userBase: "ou=people,dc=example,dc=com", groupBase: "ou=groups,dc=example,dc=com"}
# See /usr/share/doc/controld/docs/security/login.md.
#ldap: {}

# AuthorizationConfiguration file that replaces the default authorizer chain. It must
# include Node and RBAC. When it changes, the peers restart one at a time.
#authorizationConfig: ""

# Admission plugins to enable or disable relative to the defaults, and an
# AdmissionConfiguration file.
#enableAdmissionPlugins: []
#disableAdmissionPlugins: []
#admissionConfig: ""

# The sum of these values limits concurrent API requests. API Priority and Fairness
# divides it among clients.
#maxRequestsInFlight: 400
#maxMutatingRequestsInFlight: 200

# Time without contact before a failed leader is replaced: 750ms to 5s. A leader that may
# only be busy gets 5s, or twice this value if that is longer. Increase it if the network
# between the peers has short outages.
#electionTimeout: 750ms

# Time without a heartbeat before a node is marked unreachable: 2s to 1h.
#nodeMonitorGracePeriod: 40s

# Default time for which pods tolerate an unreachable or not-ready node: 0s to 24h, in
# whole seconds.
#podEvictionWait: 5m

# Number of concurrent workers per controller, 1 to 1000, for example {deployment: 10}.
# Use the names from `controld status`, without "controller/".
#workers: {}

# API rate limit of each controller, in requests per second (0 to 100000), and its burst.
# With a rate of 0, only API Priority and Fairness applies. A burst of 0 means twice the
# rate.
#controllerQPS: 0
#controllerBurst: 0

# KubeSchedulerConfiguration file (kubescheduler.config.k8s.io/v1) with profiles and
# plugin weights and arguments, as for kube-scheduler. If empty, the defaults apply.
#schedulerConfig: ""

# Where the site sends its warnings. `controld notify test` tries these settings.
# See /usr/share/doc/controld/docs/operate/notifications.md.
# Mail, for example:
# {server: mail.example.com, from: tripod@example.com, to: [ops@example.com],
#  username: tripod, passwordFile: /etc/controld/mail-password}
#notifyMail: {}

# A webhook, for example: {urlFile: /etc/controld/webhook-url}
#notifyWebhook: {}

# A syslog server, for example: {server: "tls://logs.example.com"}
#notifySyslog: {}

# Every peer takes a snapshot of all cluster objects each snapshotInterval (1m to 744h; 0s
# disables this), and keeps the newest snapshotKeep in snapshotDirectory. Snapshots of
# other clusters are never deleted. See /usr/share/doc/controld/docs/recover/backup.md.
#snapshotInterval: 1h
#snapshotKeep: 24

# The leader also copies each of its snapshots to a bucket of an S3-compatible object store,
# and keeps snapshotKeep of them there. Credentials are in files that the user controld may
# read and others may not. For example:
# {endpoint: "https://s3.example.org", bucket: backups, prefix: "cluster-a/", region: "",
#  caFile: "", accessKeyFile: /etc/controld/s3-access, secretKeyFile: /etc/controld/s3-secret}
#snapshotS3: {}

# The leader can also copy its snapshots over SFTP. The server must present hostKey. For example:
# {address: "backup.example.org:22", user: backup, directory: /srv/cluster-a,
#  keyFile: /etc/controld/backup-key, hostKey: "ssh-ed25519 AAAA..."}
#snapshotSSH: {}

# A backup set also holds the data of the volumes, the supply and the hosts' configuration
# files. Set one destination, and run `controld backup init`.
# backupS3 and backupSSH have the fields of snapshotS3 and snapshotSSH. backupDirectory is a
# directory on one peer that the user controld owns: {peer: host1, path: /mnt/backup}.
# See /usr/share/doc/controld/docs/recover/site-backup.md.
#backupS3: {}
#backupSSH: {}
#backupDirectory: {}

# The leader creates a set each backupInterval (1m to 744h, or 0s for never), counted from
# backupTime in UTC.
#backupInterval: 24h
#backupTime: "02:00"

# Retention keeps the newest backupKeep complete sets, and one set for each of the last days,
# weeks and months. It counts scheduled and manual sets separately.
#backupKeep: 7
#backupKeepDaily: 7
#backupKeepWeekly: 4
#backupKeepMonthly: 6

# The leader reads all data back each backupVerifyInterval (1m to 744h, or 0s for never).
#backupVerifyInterval: 168h

# A backup pauses the writes to a pod's volumes for at most this long (1s to 10m).
#backupFreezeTimeout: 30s

# The bandwidth limit for all backups, verifications and restores together. 0 means no limit.
#backupMiBPerSecond: 0

# Superseded items of the supply may be deleted to free space when they have been unused for
# this long (0s means never).
# See /usr/share/doc/controld/docs/applications/supply-garbage-collection.md.
#supplyKeep: 720h
