package health

// Codes of volumes on Ceph.
var (
	CephUnavailable = define(Definition{
		Code: "ceph-unavailable", Severity: SeverityCritical, Title: "Volumes on Ceph are waiting", Page: "storage/ceph-operations.md#solve-problems",
		NextStep: "Start the hosts and disks that are down, or add disks if Ceph is full. See `controld storage` and `ceph health detail`.",
	})
	CephUnhealthy = define(Definition{
		Code: "ceph-unhealthy", Severity: SeverityWarning, Title: "Ceph reports a problem", Page: "storage/ceph-operations.md#solve-problems",
		NextStep: "See `controld storage` and `ceph health detail`.",
	})
	CephHealthUnknown = define(Definition{
		Code: "ceph-health-unknown", Severity: SeverityWarning, Title: "Ceph's health is not known", Page: "storage/ceph-operations.md#solve-problems",
		NextStep: "Run `ceph status` on a host with a monitor. If it answers, check the load of the peers and their network.",
	})
	CephFillingUp = define(Definition{
		Code: "ceph-filling-up", Severity: SeverityWarning, Title: "Ceph is running out of space", Page: "storage/ceph-operations.md#solve-problems",
		NextStep: "Delete volumes or snapshots, or run `controld storage disk add` for each host.",
	})
	CephVolumeAtRisk = define(Definition{
		Code: "ceph-volume-at-risk", Severity: SeverityWarning, Title: "Shared volumes on Ceph are not fully protected",
		Page: "storage/ceph-operations.md#solve-problems", NextStep: "Change the setting of Ceph, or stop the volume's pods once, as the message says.",
	})
	CephClientProblem = define(Definition{
		Code: "ceph-client-problem", Severity: SeverityWarning, Title: "A host cannot use volumes on Ceph", Page: "storage/ceph-operations.md#solve-problems",
		NextStep: "Install ceph-common and ceph-fuse on the host, or delete the pods of a volume whose client has ended.",
	})
)
