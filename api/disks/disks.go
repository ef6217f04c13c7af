// Package disks defines the types and the node API of the built-in CSI driver, which provisions local PersistentVolumes
// on the hosts' disks.
//
// An operator configures storage pools on a host: directories or LVM volume groups. noded serves them as a CSI driver,
// so a node mounts a local volume like any other CSI volume (features/disks/driver). A Backend stores the volumes of one pool
// (features/disks/images, features/disks/lvm), and features/disks/pools creates the backends from the configuration.
//
// The control plane creates and deletes volumes through the node API, under Path:
//
//	GET  /disks/pools         Pools as JSON
//	GET  /disks/volumes       Volumes as JSON, from the healthy pools
//	POST /disks/METHOD        a CSI request as JSON (protojson)
//	GET  /disks/trash         TrashContents as JSON
//	POST /disks/trash/ACTION  a TrashRequest as JSON
//
// METHOD is one of Methods, or DeleteUntouched. The response is the CSI response, or an Error if the HTTP status is 400
// or higher.
//
// The package depends on neither CSI nor Kubernetes types.
package disks

import (
	"fmt"
	"regexp"
	"strings"
	"time"
)

const (
	// Driver is the name of the CSI driver, of the provisioner in a StorageClass, and of
	// the CSIDriver object.
	Driver = "disks.tripod.dev"
	// TopologyKey is the topology key whose value is the name of a volume's node.
	TopologyKey = Driver + "/node"
	// DefaultPool is the pool that every node has unless its configuration says otherwise.
	DefaultPool = "default"

	// ParameterPool is the parameter of a StorageClass that names the pool.
	ParameterPool = "pool"
	// ParameterFSType is the parameter of a StorageClass that names the file system: one of FileSystems.
	ParameterFSType = "csi.storage.k8s.io/fstype"

	// ParameterCluster, ParameterNamespace and ParameterClaim set the Owner of a new volume. The last two are the keys
	// that external-provisioner uses.
	ParameterCluster   = Driver + "/cluster"
	ParameterNamespace = "csi.storage.k8s.io/pvc/namespace"
	ParameterClaim     = "csi.storage.k8s.io/pvc/name"

	// OvercommitHint ends the messages that say that a volume does not fit.
	OvercommitHint = "each volume reserves its whole size, unless its directory pool has an overcommitRatio in noded.yaml"

	// Path is the URL prefix of this API on the node's server.
	Path = "/disks/"
)

// Methods lists the CSI controller methods that the node API accepts.
var Methods = []string{"CreateVolume", "DeleteVolume", "ControllerExpandVolume", "CreateSnapshot", "DeleteSnapshot",
	"ListSnapshots", "GetCapacity", "ValidateVolumeCapabilities"}

// DeleteUntouched is an additional method with the request and response of DeleteVolume. It fails with AlreadyExists if
// the volume may have been written to since its creation.
const DeleteUntouched = "DeleteUntouchedVolume"

// FileSystems lists the supported file systems. The first is the default.
var FileSystems = []string{"ext4", "xfs", "btrfs"}

// Pools is the response to GET /disks/pools.
type Pools struct {
	Pools []Pool `json:"pools"`
}

// Volumes is the response to GET /disks/volumes.
type Volumes struct {
	Volumes []VolumeInfo `json:"volumes"`
}

// VolumeInfo describes a volume to the control plane.
type VolumeInfo struct {
	Handle  string    `json:"handle"`
	Size    int64     `json:"size"`
	FSType  string    `json:"fsType,omitempty"` // empty for a raw block volume
	Created time.Time `json:"created"`
	Owner   Owner     `json:"owner"`
	Blank   bool      `json:"blank,omitempty"`
	// Restoring is true while a restore into the volume is unfinished.
	Restoring bool `json:"restoring,omitempty"`
}

// Method is the type of backend that stores a pool's volumes and enforces their sizes.
type Method string

// The backend types. None means that the pool is unavailable, and Pool.Message gives the reason.
const (
	None  Method = ""
	Image Method = "image" // files on loop devices
	LVM   Method = "lvm"   // logical volumes
)

// Pool is the status of one pool on a host. Sizes are in bytes.
type Pool struct {
	Name      string   `json:"name"`
	Method    Method   `json:"method"`
	Where     string   `json:"where,omitempty"` // the directory or volume group
	Capacity  int64    `json:"capacity"`        // the sizes of all volumes plus Free
	Free      int64    `json:"free"`            // available for new volumes and expansion, including the trash
	Largest   int64    `json:"largest"`         // the maximum size of one new volume
	Volumes   int      `json:"volumes"`
	Snapshots bool     `json:"snapshots"`         // whether volumes can be snapshotted while in use
	FSTypes   []string `json:"fsTypes,omitempty"` // the file systems that this host can create
	Message   string   `json:"message,omitempty"` // the pool's problem; empty if it is healthy
	Limits    string   `json:"limits,omitempty"`  // what the pool cannot do, and why

	SnapshotCount int `json:"snapshotCount,omitempty"`
	// OvercommitRatio is the maximum ratio of provisioned size to disk space. It is 0 if new volumes reserve their full
	// size.
	OvercommitRatio int `json:"overcommitRatio,omitempty"`
}

var (
	poolNamePattern   = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$`)
	volumeNamePattern = regexp.MustCompile(`^[A-Za-z0-9_][-A-Za-z0-9_.]{0,119}$`)
)

// CheckPool validates a pool name, which becomes part of a StorageClass name.
func CheckPool(name string) error {
	if !poolNamePattern.MatchString(name) {
		return fmt.Errorf("invalid pool name %q: use at most 63 lower case letters, digits and -", name)
	}
	return nil
}

// Handle returns the CSI ID of a volume or snapshot, in the form POOL/NAME.
func Handle(pool, name string) string { return pool + "/" + name }

// ParseHandle splits a handle into its pool and name.
func ParseHandle(h string) (pool, name string, err error) {
	pool, name, _ = strings.Cut(h, "/")
	if CheckPool(pool) != nil || !volumeNamePattern.MatchString(name) {
		return "", "", fmt.Errorf("invalid volume handle %q for %s: it must have the form POOL/NAME", h, Driver)
	}
	return pool, name, nil
}
