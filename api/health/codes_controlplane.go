package health

// The codes of warnings about the peers and the cluster as a whole.
var (
	QuorumLost = define(Definition{
		Code: "quorum-lost", Severity: SeverityCritical, Alert: "TripodNoLeader",
		Title:    "The cluster has no quorum",
		NextStep: "Run `controld status` on the other peers: if one has a leader, only this host is cut off. Otherwise start controld on more than half of the peers, and check that they reach each other on the Raft port, TCP 2380 by default. If they are permanently lost, follow the manual's page on disaster recovery.",
		Page:     "recover/disaster-recovery.md",
	})
	PeerConfigInvalid = define(Definition{
		Code: "peer-config-invalid", Severity: SeverityWarning,
		Title:    "controld cannot start again with its configuration files",
		NextStep: "Correct what `controld config --check` reports on that peer. If it passes, run `systemctl reload controld`, which repeats the check in the service's sandbox, and read `journalctl -u controld`.",
		Page:     "reference/api.md",
	})
	PeerConfigIgnored = define(Definition{
		Code: "peer-config-ignored", Severity: SeverityWarning,
		Title:    "controld ignores a part of a configuration file",
		NextStep: "Correct what `controld config --check` reports on that peer, and run `systemctl reload controld`.",
		Page:     "reference/api.md",
	})
	DirectoryUnavailable = define(Definition{
		Code: "directory-unavailable", Severity: SeverityWarning,
		Title:    "A peer cannot use the LDAP directory, so nobody can log in there",
		NextStep: "Run `controld login` on that peer, and correct the directory or the setting `ldap`. Existing logins and kubeconfigs still work.",
		Page:     "security/login.md",
	})
	SiteSettingsDiffer = define(Definition{
		Code: "site-settings-differ", Severity: SeverityWarning,
		Title:    "The peers have different values for a setting of the site",
		NextStep: "Correct the key in controld.yaml on a peer that has the wrong value, and run `systemctl reload controld` there.",
		Page:     "operate/site-configuration.md",
	})
	SiteSettingsNotApplied = define(Definition{
		Code: "site-settings-not-applied", Severity: SeverityWarning,
		Title:    "A peer's settings are not those of the site",
		NextStep: "Run `systemctl reload controld` on that peer, and correct what `journalctl -u controld` reports.",
		Page:     "operate/site-configuration.md",
	})
	SiteSettingsTakenBack = define(Definition{
		Code: "site-settings-taken-back", Severity: SeverityWarning,
		Title:    "A setting was taken back, because a peer did not serve with it",
		NextStep: "`controld config` shows the reason. Set a corrected value. To keep the old one, run `controld config export | controld config apply -`.",
		Page:     "operate/site-configuration.md",
	})
	PeerNotServing = define(Definition{
		Code: "peer-not-serving", Severity: SeverityCritical,
		Title:    "A peer runs, but does not serve",
		NextStep: "Fix the other problems that the peer reports. If there are none, read `journalctl -u controld` there.",
		Page:     "troubleshoot/troubleshooting-control-plane.md#the-cluster-has-no-leader-or-a-peer-is-unhealthy",
	})
	PeerStarting = define(Definition{
		Code: "peer-starting", Severity: SeverityWarning, OnDemand: true,
		Title:    "A peer is starting",
		NextStep: "Wait until it serves before you restart another peer.",
		Page:     "operate/node-maintenance.md",
	})
	StatusIncomplete = define(Definition{
		Code: "status-incomplete", Severity: SeverityWarning, OnDemand: true,
		Title:    "A check of the status got no answer",
		NextStep: "Run the command again. If this remains, check the load of the host that did not answer, and read `journalctl -u controld` there.",
	})
	PeerUnreachable = define(Definition{
		Code: "peer-unreachable", Severity: SeverityCritical, Alert: "TripodPeerDown",
		Title:    "A peer does not answer",
		NextStep: "Check the host's power, its network cable and `systemctl status controld`. If it is permanently gone and the others have a quorum, run `controld node replace NAME`, which also restores its volumes.",
		Page:     "troubleshoot/troubleshooting-control-plane.md#the-cluster-has-no-leader-or-a-peer-is-unhealthy",
	})
	PeerNotRejoined = define(Definition{
		Code: "peer-not-rejoined", Severity: SeverityWarning,
		Title:    "A peer has not rejoined after a restore",
		NextStep: "Start controld on that peer, or remove it with `controld member remove NAME`.",
		Page:     "recover/after-a-restore.md",
	})
	PeerDiskFull = define(Definition{
		Code: "peer-disk-full", Severity: SeverityCritical, Alert: "TripodDiskNearlyFull",
		Title:    "A peer's disk is full",
		NextStep: "Free space on the file system of /var/lib/controld. The peer continues automatically.",
		Page:     "troubleshoot/troubleshooting-control-plane.md#a-disk-is-full",
	})
	PeerDataOutdated = define(Definition{
		Code: "peer-data-outdated", Severity: SeverityWarning,
		Title:    "A peer has lost its newest Raft data",
		NextStep: "Check that the right disk is mounted at /var/lib/controld, and let the peer catch up with the leader.",
		Page:     "troubleshoot/troubleshooting-control-plane.md#a-peer-has-lost-its-raft-data",
	})
	PeerNotVoting = define(Definition{
		Code: "peer-not-voting", Severity: SeverityWarning, Alert: "TripodPeerDoesNotVote",
		Title:    "A peer does not vote",
		NextStep: "Wait for the peer to catch up. If it does not, run `controld join` there again.",
		Page:     "troubleshoot/troubleshooting-control-plane.md#the-cluster-has-no-leader-or-a-peer-is-unhealthy",
	})
	PeerLagging = define(Definition{
		Code: "peer-lagging", Severity: SeverityWarning,
		Title:    "A peer is far behind the leader",
		NextStep: "Check that peer's disk latency with `controld doctor`, and its CPU load.",
		Page:     "troubleshoot/troubleshooting-control-plane.md#the-cluster-has-no-leader-or-a-peer-is-unhealthy",
	})
	PeerAddressMissing = define(Definition{
		Code: "peer-address-missing", Severity: SeverityCritical,
		Title:    "A peer's host has lost its address",
		NextStep: "Give the host its address back, or move the peer to the new address with `controld readdress`.",
		Page:     "operate/readdress.md",
	})
	PeerKernelTableFull = define(Definition{
		Code: "peer-kernel-table-full", Severity: SeverityWarning,
		Title:    "A kernel table on a peer is nearly full",
		NextStep: "Raise the named limit in /etc/sysctl.d, and run `sysctl --system`.",
		Page:     "networking/pod-network.md#kernel-settings",
	})
	EvenVoterCount = define(Definition{
		Code: "even-voter-count", Severity: SeverityInfo,
		Title:    "The number of voting peers is even",
		NextStep: "Add a peer with `controld join`, or remove one with `controld member remove NAME`.",
		Page:     "install/high-availability.md",
	})
	VIPLinkDown = define(Definition{
		Code: "vip-link-down", Severity: SeverityCritical,
		Title:    "The interface of the virtual IP has no link",
		NextStep: "Check that interface's cable and switch port.",
		Page:     "install/high-availability.md",
	})
	SplitBrain = define(Definition{
		Code: "split-brain", Severity: SeverityCritical,
		Title:    "Two copies of the cluster exist",
		NextStep: "Decide which copy to keep, and run the command from the message on the peers that it names.",
		Page:     "recover/split-brain.md",
	})
	LeaderTaskFailing = define(Definition{
		Code: "leader-task-failing", Severity: SeverityCritical,
		Title:    "A controller or another task of the leader is failing",
		NextStep: "Read `journalctl -u controld` on the leader, and fix the cause. controld restarts the task automatically.",
		Page:     "troubleshoot/troubleshooting-control-plane.md#the-cluster-has-no-leader-or-a-peer-is-unhealthy",
	})
	StoreSpaceLow = define(Definition{
		Code: "store-space-low", Severity: SeverityCritical, Alert: "TripodStoreNearlyFull",
		Title:    "The store is at or near its quota",
		NextStep: "Delete unneeded objects, and stop any client that creates too many.",
		Page:     "troubleshoot/troubleshooting-control-plane.md#the-store-has-reached-its-quota",
	})
	SnapshotsFailing = define(Definition{
		Code: "snapshots-failing", Severity: SeverityWarning, Alert: "TripodSnapshotsFail",
		Title:    "Snapshots are missing, late or unreadable",
		NextStep: "Check the destination's free space and credentials, and then run `controld snapshot save`.",
		Page:     "troubleshoot/troubleshooting-backup.md",
	})
	RecoveryKeyMissing = define(Definition{
		Code: "recovery-key-missing", Severity: SeverityInfo,
		Title:    "The cluster has no recovery key",
		NextStep: "Run `controld recovery-key`, and keep the key outside the cluster.",
		Page:     "recover/backup.md",
	})
	SecretsUnrecoverable = define(Definition{
		Code: "secrets-unrecoverable", Severity: SeverityWarning,
		Title:    "A hardened cluster has no recovery key for its Secrets",
		NextStep: "Run `controld recovery-key`, and keep the key outside the cluster.",
		Page:     "security/encryption-at-rest.md",
	})
	PeerCertificateExpiring = define(Definition{
		Code: "peer-certificate-expiring", Severity: SeverityWarning,
		Title:    "A peer's certificate was not renewed",
		NextStep: "Look for the renewal error in `journalctl -u controld` on that peer, and check its clock.",
		Page:     "security/certificates.md",
	})
	CAExpiring = define(Definition{
		Code: "ca-expiring", Severity: SeverityWarning,
		Title:    "The cluster's CAs expire soon",
		NextStep: "Rotate the CAs. `controld certificates` shows their expiry dates.",
		Page:     "security/ca-rotation.md",
	})
	SiteCertificateExpiring = define(Definition{
		Code: "site-certificate-expiring", Severity: SeverityWarning,
		Title:    "A certificate of the site CA is near or past its expiry",
		NextStep: "Have the site CA sign a new chain, and install it with `controld certificates import`.",
		Page:     "security/site-ca.md",
	})
	CABackupFailing = define(Definition{
		Code: "ca-backup-failing", Severity: SeverityWarning,
		Title:    "Snapshots may lack the CAs",
		NextStep: "Read `journalctl -u controld` on that peer. Keep the older snapshots until the cause is fixed.",
		Page:     "recover/backup.md",
	})
	AdminKubeconfigExpiring = define(Definition{
		Code: "admin-kubeconfig-expiring", Severity: SeverityWarning, OnDemand: true,
		Title:    "The admin kubeconfig was not renewed",
		NextStep: "Check `systemctl status controld-kubeconfig.timer`, which should renew the file.",
		Page:     "security/cluster-access.md",
	})
	EncryptionFailing = define(Definition{
		Code: "encryption-failing", Severity: SeverityWarning,
		Title:    "Encryption at rest has a problem",
		NextStep: "Fix the key or the object that `controld status` names.",
		Page:     "security/encryption-at-rest.md",
	})
	SecurityRolloutBlocked = define(Definition{
		Code: "security-rollout-blocked", Severity: SeverityWarning,
		Title:    "A host cannot apply the security settings",
		NextStep: "Read `journalctl -u controld -u noded` on that host, and fix the cause.",
		Page:     "security/hardening.md",
	})
	SecurityOutdated = define(Definition{
		Code: "security-outdated", Severity: SeverityWarning,
		Title:    "The cluster still has the security defaults of an earlier release",
		NextStep: "Resolve what `controld status` names. The cluster then applies the current defaults.",
		Page:     "security/hardening.md",
	})
	SupplyIncomplete = define(Definition{
		Code: "supply-incomplete", Severity: SeverityWarning, Alert: "TripodSupplyIncomplete",
		Title:    "A peer lacks packages or images",
		NextStep: "Run `controld supply` to see each peer's missing items and free space.",
		Page:     "applications/supply.md",
	})
	RevokedKeyTrusted = define(Definition{
		Code: "revoked-key-trusted", Severity: SeverityWarning,
		Title:    "A peer trusts a revoked signing key",
		NextStep: "Revoke the key on every peer.",
		Page:     "applications/supply-trust.md",
	})
	UpgradeStopped = define(Definition{
		Code: "upgrade-stopped", Severity: SeverityWarning, Alert: "TripodUpgradeStopped",
		Title:    "An upgrade has stopped",
		NextStep: "Fix the cause and resume with `controld upgrade`, or roll back with `controld upgrade back`.",
		Page:     "troubleshoot/troubleshooting-upgrades.md",
	})
	KubernetesEmulated = define(Definition{
		Code: "kubernetes-emulated", Severity: SeverityInfo,
		Title:    "The cluster emulates the previous Kubernetes minor version",
		NextStep: "When you no longer need a rollback, run `controld upgrade finish`.",
		Page:     "operate/minor-upgrade.md",
	})
	VersionMismatch = define(Definition{
		Code: "version-mismatch", Severity: SeverityInfo,
		Title:    "Installed versions differ between hosts or from the supply",
		NextStep: "Add the missing bundle with `controld supply add`, or run `controld upgrade`.",
		Page:     "operate/upgrade.md",
	})
	ApplicationFailing = define(Definition{
		Code: "application-failing", Severity: SeverityWarning,
		Title:    "An application or one of its workloads has failed",
		NextStep: "Read the full error in `controld applications`, and correct the manifests or the package.",
		Page:     "troubleshoot/troubleshooting-upgrades.md",
	})
	NodeListFailed = define(Definition{
		Code: "node-list-failed", Severity: SeverityWarning, OnDemand: true,
		Title:    "A peer cannot list the nodes",
		NextStep: "Read `journalctl -u controld` on that peer, and check its CPU load.",
	})
	PowerControlFailing = define(Definition{
		Code: "power-control-failing", Severity: SeverityWarning,
		Title:    "Power control of a host does not work",
		NextStep: "Check the BMC's address and credentials in the host's Machine object.",
		Page:     "availability/power.md",
	})
	AutoscalingFailing = define(Definition{
		Code: "autoscaling-failing", Severity: SeverityWarning,
		Title:    "The autoscaler cannot start or stop a host",
		NextStep: "Run `controld why node NAME`, and check the host and its BMC.",
		Page:     "availability/autoscaling.md",
	})
	FencingDegraded = define(Definition{
		Code: "fencing-degraded", Severity: SeverityWarning,
		Title:    "A node is fenced, or fencing does not protect it",
		NextStep: "Run `controld fencing status` for the state of each node.",
		Page:     "availability/fencing.md#troubleshooting",
	})
	HostLossRisk = define(Definition{
		Code: "host-loss-risk", Severity: SeverityInfo, OnDemand: true,
		Title:    "The loss of one host would stop a replicated workload",
		NextStep: "Spread the replicas over more hosts, or add capacity.",
		Page:     "availability/whatif.md",
	})
)
