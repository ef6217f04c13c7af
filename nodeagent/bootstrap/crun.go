package bootstrap

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/util/version"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
)

// Crun is the value of ociRuntime that selects crun, and the name of its program and of its handler in containerd.
const Crun = "crun"

const crunCheckTimeout = 30 * time.Second

var (
	// minCrunForContainerd2 is the first crun that accepts version 1.2 of the OCI runtime specification (containerd pull
	// request 9848).
	minCrunForContainerd2 = version.MustParseGeneric("1.14.3")
	// minCrunForFixedLimits is the first crun that loads its device filter for cgroup v2 if it cannot raise RLIMIT_MEMLOCK.
	minCrunForFixedLimits = version.MustParseGeneric("1.14")
)

// crunHost has the properties of a host on which crun depends.
type crunHost struct {
	hybridControllers string // the controllers of cgroup v2 on a host that also has v1
	cgroupV2          bool   // the host has only cgroup v2
	systemdDriver     bool
	hasSystemBus      bool
	mayRaiseLimits    bool // the host has CAP_SYS_RESOURCE
}

func detectCrunHost(cgroupDriver string) crunHost {
	driver := cgroups.Driver(cgroupDriver)
	if driver != cgroups.Systemd && driver != cgroups.Cgroupfs {
		driver = cgroups.Detect()
	}
	controllers, _ := os.ReadFile("/sys/fs/cgroup/unified/cgroup.controllers") // Only a hybrid host has the file.
	_, err := os.Stat("/run/dbus/system_bus_socket")
	return crunHost{
		hybridControllers: strings.TrimSpace(string(controllers)),
		cgroupV2:          cgroups.Unified(),
		systemdDriver:     driver == cgroups.Systemd,
		hasSystemBus:      err == nil,
		mayRaiseLimits:    hasCapability(unix.CAP_SYS_RESOURCE),
	}
}

// CheckCrun returns why this host cannot start pods with crun, or nil. cgroupDriver is the value from noded.yaml. It runs
// crun and containerd for their versions.
func CheckCrun(ctx context.Context, cgroupDriver string) error {
	if err := checkCrun(ctx, detectCrunHost(cgroupDriver)); err != nil {
		return fmt.Errorf("ociRuntime: %w, or set ociRuntime to runc", err)
	}
	return nil
}

func checkCrun(ctx context.Context, host crunHost) error {
	ctx, cancel := context.WithTimeout(ctx, crunCheckTimeout)
	defer cancel()
	out, err := hosttool.Tool{Name: Crun, Package: Crun}.Run(ctx, "--version")
	if _, missing := errors.AsType[*hosttool.NotInstalledError](err); missing {
		return err
	}
	if err != nil {
		return fmt.Errorf("cannot run crun (%w): reinstall it", err)
	}
	words := strings.Fields(out)
	if len(words) < 3 || words[0] != Crun {
		return errors.New("`crun --version` prints no version of crun: reinstall it")
	}
	for _, feature := range []string{"+SYSTEMD", "+SECCOMP", "+CAP"} {
		if !slices.Contains(words, feature) {
			return fmt.Errorf("this crun was built without %s: install the distribution's package", feature[1:])
		}
	}
	if host.hybridControllers != "" {
		return fmt.Errorf("crun does not run on a host that has controllers in both cgroup v1 and v2 (%s): boot it with cgroup v2 only", host.hybridControllers)
	}
	// Unlike runc and noded, crun does not fall back to systemd's private socket.
	if host.systemdDriver && !host.hasSystemBus {
		return errors.New("crun needs D-Bus for the cgroup driver systemd: run `apt-get install dbus` and `systemctl start dbus`")
	}
	return checkCrunVersion(ctx, words[2], host)
}

func checkCrunVersion(ctx context.Context, text string, host crunHost) error {
	have, _ := version.ParseGeneric(text)
	switch {
	case have == nil: // A development build may have no version number.
		return nil
	case have.LessThan(minCrunForContainerd2) && hasContainerd2(ctx): // The join reports a containerd that does not run.
		return fmt.Errorf("crun %s is too old for containerd 2: install %s or newer", have, minCrunForContainerd2)
	case have.LessThan(minCrunForFixedLimits) && host.cgroupV2 && !host.mayRaiseLimits:
		return fmt.Errorf("crun %s needs CAP_SYS_RESOURCE with cgroup v2, and this host lacks it: install %s or newer", have, minCrunForFixedLimits)
	}
	return nil
}

func hasContainerd2(ctx context.Context) bool {
	out, err := hosttool.Tool{Name: "containerd", Package: "containerd"}.Run(ctx, "--version")
	if err != nil {
		return false
	}
	major, _, err := parseContainerdVersion(out)
	return err == nil && major >= 2
}

// hasCrunHandler reports whether an earlier join has added the handler to containerd's configuration. It stays after a
// switch back to runc, because running pods and RuntimeClasses may refer to it.
func hasCrunHandler(configFile string) bool {
	content, _ := os.ReadFile(configFile) // Writing the file reports the error.
	return bytes.HasPrefix(content, []byte(configMark)) && bytes.Contains(content, []byte(".runtimes.crun]"))
}
