// Package disks is storage on demand from the hosts' own disks: what a pool and a
// volume are, and the names by which nodes and control plane speak of them.
//
// An operator gives a host pools: directories, or volume groups of LVM. noded serves
// them as a CSI driver, so that a node mounts a volume of its own disk as it does any
// other (disks/driver). A Backend is one way to keep the volumes of a pool
// (disks/images, disks/lvm); disks/pools opens them by what the configuration says.
//
// The control plane makes and deletes volumes through the node's API, under Path:
//
//	GET  /disks/pools    Pools as JSON
//	GET  /disks/volumes  Volumes as JSON, of the pools that work
//	POST /disks/METHOD   a CSI request as JSON (protojson), METHOD one of Methods, or
//	                     DeleteUntouched; the answer is CSI's, or, with an HTTP status
//	                     from 400 on, an Error
//
// The package knows neither CSI's types nor Kubernetes'.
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
	// TopologyKey has as its value the name of the node that a volume is on.
	TopologyKey = Driver + "/node"
	// DefaultPool is the pool that every node has unless its configuration says otherwise.
	DefaultPool = "default"

	// ParameterPool is the parameter of a StorageClass that names the pool.
	ParameterPool = "pool"
	// ParameterFSType is the parameter of a StorageClass that names the file system: one of FileSystems.
	ParameterFSType = "csi.storage.k8s.io/fstype"

	// ParameterCluster, ParameterNamespace and ParameterClaim tell a new volume's Owner. The last two are
	// external-provisioner's.
	ParameterCluster   = Driver + "/cluster"
	ParameterNamespace = "csi.storage.k8s.io/pvc/namespace"
	ParameterClaim     = "csi.storage.k8s.io/pvc/name"

	// OvercommitHint ends the messages that say that a volume does not fit.
	OvercommitHint = "each volume reserves its whole size, unless its directory pool has an overcommitRatio in noded.yaml"

	// Path is where the node's API serves all this.
	Path = "/disks/"
)

// Methods are those of CSI's controller service that the node's API takes.
var Methods = []string{"CreateVolume", "DeleteVolume", "ControllerExpandVolume", "CreateSnapshot", "DeleteSnapshot",
	"ListSnapshots", "GetCapacity", "ValidateVolumeCapabilities"}

// DeleteUntouched is a method beside CSI's, with the request and answer of DeleteVolume. It refuses, as AlreadyExists, a
// volume that may have been written to since it was made.
const DeleteUntouched = "DeleteUntouchedVolume"

// FileSystems are those that a volume can have, the one that it gets unasked first.
var FileSystems = []string{"ext4", "xfs", "btrfs"}

// Pools is the answer to GET /disks/pools.
type Pools struct {
	Pools []Pool `json:"pools"`
}

// Volumes is the answer to GET /disks/volumes.
type Volumes struct {
	Volumes []Listed `json:"volumes"`
}

// Listed is a volume as the control plane hears of it.
type Listed struct {
	Handle  string    `json:"handle"`
	Size    int64     `json:"size"`
	FSType  string    `json:"fsType,omitempty"` // empty: raw blocks
	Created time.Time `json:"created"`
	Owner   Owner     `json:"owner"`
	Blank   bool      `json:"blank,omitempty"`
}

// Method is how the volumes of a pool are kept, and their sizes enforced.
type Method string

// The methods. None: the pool does not work, and its message says why.
const (
	None  Method = ""
	Image Method = "image" // files on loop devices
	LVM   Method = "lvm"   // logical volumes
)

// Pool is how one pool of a host is. Sizes are in bytes.
type Pool struct {
	Name      string   `json:"name"`
	Method    Method   `json:"method"`
	Where     string   `json:"where,omitempty"` // the directory or volume group
	Capacity  int64    `json:"capacity"`        // of all volumes together, if nothing else were there
	Free      int64    `json:"free"`            // for new volumes and for growth
	Largest   int64    `json:"largest"`         // that one new volume can be
	Volumes   int      `json:"volumes"`
	Snapshots bool     `json:"snapshots"`         // also of volumes in use
	FSTypes   []string `json:"fsTypes,omitempty"` // that volumes can have here
	Message   string   `json:"message,omitempty"` // what is wrong with the pool; empty: all is well
	Limits    string   `json:"limits,omitempty"`  // what the pool cannot do, and why

	SnapshotCount int `json:"snapshotCount,omitempty"`
	// OvercommitRatio is how many times its disk space the pool may promise; 0: new volumes reserve their size.
	OvercommitRatio int `json:"overcommitRatio,omitempty"`
}

var (
	poolName   = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$`)
	volumeName = regexp.MustCompile(`^[A-Za-z0-9_][-A-Za-z0-9_.]{0,119}$`)
)

// CheckPool refuses what cannot be the name of a pool: it is part of the name of a StorageClass.
func CheckPool(name string) error {
	if !poolName.MatchString(name) {
		return fmt.Errorf("%q is no name of a pool: use lower case letters, digits and -, at most 63", name)
	}
	return nil
}

// Handle is the name of a volume or snapshot in the cluster, by its pool and its name there.
func Handle(pool, name string) string { return pool + "/" + name }

// ParseHandle takes a handle apart.
func ParseHandle(h string) (pool, name string, err error) {
	pool, name, _ = strings.Cut(h, "/")
	if CheckPool(pool) != nil || !volumeName.MatchString(name) {
		return "", "", fmt.Errorf("%q is no volume of %s: it has the form POOL/NAME", h, Driver)
	}
	return pool, name, nil
}
