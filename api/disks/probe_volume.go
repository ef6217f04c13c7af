package disks

// ProbeVolume is the name of the temporary volume that `controld doctor` creates in each pool. Nodes do not report it to
// the control plane, which would create a PersistentVolume for it.
const ProbeVolume = "tripod-doctor-probe"
