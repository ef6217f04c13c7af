package testbed

import (
	"errors"
	"fmt"
	"time"
)

// Spec describes a testbed. Hosts are numbered from 1, in the order Peers, Workers, Spare, Bare. A testbed without
// hosts is valid: its owner boots them with Fleet.Up.
type Spec struct {
	// Name identifies the run in messages and in the path of its logs. New defaults it to the test's name.
	Name string
	// Attach uses the three peers of `make up`, or the cluster that Testbed.Environ describes, and never removes them.
	// Only Name and BMCs apply to an attached testbed.
	Attach bool

	// Peers run controld and noded. The cluster has the virtual IP NET.10 and the load balancer IPs NET.200 to NET.219.
	Peers int
	// Workers have only noded and kubectl.
	Workers int
	// Spare hosts have controld, noded and kubectl installed, but are in no cluster.
	Spare int
	// Bare hosts have only Debian.
	Bare int

	// Release is bookworm, trixie, or a comma-separated list that repeats over the hosts. The default is FLEET_RELEASE,
	// or else this machine's release.
	Release string
	// Families is ipv4 (the default), ipv6 or dual.
	Families string
	// Profile is the cluster's security profile.
	Profile string
	// Version is a released commit whose packages replace those of this tree. It changes the default release to bookworm.
	Version string
	// Images are names for packaging/images/build, such as "web", or "*" for all that are built. Hosts have the archives in
	// /srv/images, and nodes import them. An archive that .tripod/images lacks is built.
	Images []string
	// Demo deploys the application of `make up`, which needs the image nginx.
	Demo bool
	// BMCs gives every node a Redfish BMC and a Machine. Only New supports it. See Host.Chassis for other BMCs.
	BMCs bool

	// FilesAt is where hosts see the directory Testbed.Files, read-only. The default is /srv/files.
	FilesAt string
	// WithoutRepository hides /srv/repo and /srv/images from the hosts, which must all be bare.
	WithoutRepository bool
	// Env holds more variables for test/fleet/fleet and up.sh, such as FLEET_MODE=iptables.
	Env []string
	// WaitLimit limits each wait of this package. The default is Timeout.
	WaitLimit time.Duration

	// BeforeBoot runs when the testbed's directories exist. BeforeInstall runs after the hosts have booted, and before
	// the cluster is created. Both are optional, and neither runs on a reused fleet.
	BeforeBoot, BeforeInstall func(*Testbed) error
}

func (s Spec) nodes() int { return s.Peers + s.Workers }

func (s Spec) hosts() int { return s.nodes() + s.Spare + s.Bare }

func (s Spec) validate() error {
	switch {
	case s.Name == "":
		return errors.New("the testbed needs a name")
	case min(s.Peers, s.Workers, s.Spare, s.Bare) < 0:
		return errors.New("a number of hosts is negative")
	case s.Attach && s.hosts() > 0:
		return errors.New("an attached testbed cannot choose its hosts")
	case s.Peers == 0 && (s.Workers > 0 || s.Demo || s.Profile != ""):
		return errors.New("workers, the demo and a profile need at least one peer")
	case s.WithoutRepository && s.hosts() > s.Bare:
		return errors.New("only bare hosts can do without the repository")
	}
	return nil
}

// summary holds what a kept fleet must match to be reused.
func (s Spec) summary() string {
	return fmt.Sprintf("%s peers=%d workers=%d spare=%d bare=%d release=%s families=%s profile=%s version=%s",
		s.Name, s.Peers, s.Workers, s.Spare, s.Bare, s.Release, s.Families, s.Profile, s.Version)
}
