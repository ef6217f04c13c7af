package health

// The codes of warnings about fill levels and workloads.
var (
	// VolumeFillingUp and VolumeFull have the subject NAMESPACE/NAME, and no host.
	VolumeFillingUp = define(Definition{
		Code: "volume-filling-up", Severity: SeverityWarning, Tenant: true,
		Title:    "A PVC is running out of space",
		NextStep: "Delete files in the volume, or expand the PVC.",
		Page:     "operate/monitoring.md#volumes-pools-and-workloads",
	})
	VolumeFull = define(Definition{
		Code: "volume-full", Severity: SeverityCritical, Tenant: true,
		Title:    "A PVC is full",
		NextStep: "Delete files in the volume, or expand the PVC.",
		Page:     "operate/monitoring.md#volumes-pools-and-workloads",
	})
	// StoragePoolFillingUp has the pool's name as its subject.
	StoragePoolFillingUp = define(Definition{
		Code: "storage-pool-filling-up", Severity: SeverityWarning,
		Title:    "A storage pool is running out of space",
		NextStep: "Delete PVCs or snapshots that are no longer needed, or give the pool more disk space. `noded status` on that node shows the pool.",
		Page:     "operate/monitoring.md#volumes-pools-and-workloads",
	})
	// WorkloadFailing has the subject NAMESPACE/KIND/NAME, with the kind in lower case, and no host.
	WorkloadFailing = define(Definition{
		Code: "workload-failing", Severity: SeverityWarning, Tenant: true,
		Title:    "A workload stays unavailable or keeps crashing",
		NextStep: "Run `kubectl tripod why KIND NAMESPACE/NAME`.",
		Page:     "operate/monitoring.md#volumes-pools-and-workloads",
	})
)
