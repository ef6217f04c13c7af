// Package upkeepapi has the messages with which peers assign package tasks to hosts, and hosts report the results.
package upkeepapi

import (
	"github.com/tripod-cluster/tripod/api/timeapi"
)

// Apt is the configuration that a host's apt needs to use the supply.
type Apt struct {
	Peers   []string `json:"peers"` // HOST:PORT
	CA      []byte   `json:"ca"`
	Keyring []byte   `json:"keyring"`
	// Password gives read access to all packages except applications, and to nothing else. A password is needed because
	// apt's downloader runs as a user who cannot read the node's key.
	Password string `json:"password"`
	// PeerPassword also gives access to application packages, which may contain Secrets. It is never sent to a node.
	PeerPassword string `json:"peerPassword,omitempty"`
	// Version is the version that the peers run. It is pinned, so that a new host does not install a version that is
	// not rolled out yet or was rolled back.
	Version string `json:"version,omitempty"`
	// ServesSuites is always true. Without it, a node of 0.2.0 would not use the repository of its suite.
	ServesSuites bool `json:"servesSuites,omitempty"`
	// Suites lists the releases for which the supply has packages. Only the setup script uses it.
	Suites []string `json:"-"`
}

// Path is the API path at which a node gets its DesiredState (GET, with its current Tag as ?after=) and sends its
// Report (POST).
const Path = "/tripod/v1/upkeep"

// DesiredState is the apt configuration and package task that the cluster assigns to a host.
type DesiredState struct {
	// Tag changes whenever any other field changes.
	Tag string `json:"tag,omitempty"`
	// Apt is nil while the supply has no package.
	Apt *Apt `json:"apt,omitempty"`
	// Images is true if the supply has any images.
	Images bool `json:"images,omitempty"`
	// Upgrading is true while an upgrade may still need the downloaded packages.
	Upgrading bool `json:"upgrading,omitempty"`
	// Order is the task to carry out, or nil if there is none.
	Order *Task `json:"order,omitempty"`
	// Time is for noded, not for the Agent. It is nil if the peer runs a release without a time service.
	Time *timeapi.Settings `json:"time,omitempty"`
}

// Action is the operation that a Task performs.
type Action string

// The actions of a Task.
const (
	Preflight Action = "look"    // check that Install would work, and download the packages for it and for a rollback
	Install   Action = "install" // install the packages, and roll back if the daemon does not become healthy
	Reboot    Action = "reboot"
)

// Versions maps package names to versions.
type Versions map[string]string

// Task is one step of an upgrade on one host. Each ID is carried out once.
type Task struct {
	ID  string `json:"id"`
	Act Action `json:"act"`
	// Packages lists the target versions. Packages that are not installed are ignored.
	Packages Versions `json:"packages,omitempty"`
	// System upgrades all operating system packages for which the supply has newer versions.
	System bool `json:"system,omitempty"`
	// OneWay forbids the automatic rollback, because the new version writes a store that the installed one cannot read.
	OneWay bool `json:"oneWay,omitempty"`
	// RollbackFrom is the version of Tripod that a rollback undoes. A host refuses to roll back any other version.
	RollbackFrom string `json:"rollbackFrom,omitempty"`
}

// Report describes a host's packages and the result of its last Task.
type Report struct {
	// Installed has the installed versions of Tripod's packages.
	Installed Versions `json:"installed"`
	// Problem is the reason why apt could not be configured, if any.
	Problem string `json:"problem,omitempty"`

	// Order is the ID of the last Task, and Failed is its error, if any.
	Order  string `json:"order,omitempty"`
	Failed string `json:"failed,omitempty"`
	// Before has the previous versions of the changed packages that the supply can restore. OneWay lists the packages
	// that cannot be rolled back.
	Before Versions `json:"before,omitempty"`
	OneWay []string `json:"oneWay,omitempty"`
}

// Own lists the packages that a Tripod upgrade changes. A kubectl from another vendor is left unchanged.
var Own = []string{"controld", "kubectl", "noded", "tripod-kubectl"}

// AptPath is the URL path of the apt repository on every peer.
const AptPath = "/tripod/v1/apt/"
