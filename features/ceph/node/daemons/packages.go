package daemons

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
)

var (
	clientPackages = []string{"ceph-common", "ceph-fuse"}
	daemonPackages = []string{"ceph-mon", "ceph-mgr", "ceph-mds", "ceph-osd"}
	// firstVersion matches the installed version, or else the candidate, in the output of `apt-cache policy`.
	firstVersion = regexp.MustCompile(`(?:Installed|Candidate): (?:\d+:)?(\d+)\.`)
)

// availableRelease returns the major version of a package, or 0 if apt does not know it.
func availableRelease(ctx context.Context, name string) int {
	out, _ := run(ctx, "apt-cache", "policy", name)
	match := firstVersion.FindStringSubmatch(out)
	if match == nil {
		return 0
	}
	release, _ := strconv.Atoi(match[1])
	return release
}

// updateLists ignores errors, because an air-gapped host often has other sources that it cannot reach.
func updateLists(ctx context.Context) {
	_, _ = run(ctx, "apt-get", "update", "-qq", "-o", "Acquire::Retries=0", "-o", "Acquire::http::Timeout=10")
}

func inspect(ctx context.Context, request cephapi.InspectRequest) (s cephapi.HostState, err error) {
	s.Received, s.FSID, s.HasMonitor = time.Now(), configuredFSID(), len(daemonIDs("mon")) > 0
	if s.Release = availableRelease(ctx, "ceph-mon"); s.Release == 0 {
		updateLists(ctx)
		s.Release = availableRelease(ctx, "ceph-mon")
	}
	if listener, err := net.Listen("tcp", ":"+strconv.Itoa(cephapi.MonitorPort)); err != nil {
		s.MonitorPortError = err.Error()
	} else {
		_ = listener.Close()
	}
	if request.Device != "" {
		if err := checkDisk(ctx, request.Device); err != nil {
			s.DiskError = err.Error()
		}
	}
	if err := checkMonitorSpace(filepath.Dir(dataRoot), dataRoot, dataRoot+"/mon"); err != nil {
		s.MonitorSpaceError = err.Error()
	}
	if request.OpenPort {
		if s.TestPort, err = openTestPort(); err != nil {
			return s, err
		}
	}
	s.Hostname, err = os.Hostname()
	s.Answered = time.Now()
	return s, err
}

// install leaves installed packages alone, because only `controld upgrade --system` may change their version.
func install(ctx context.Context, request cephapi.InstallRequest) error {
	wanted := slices.Clone(clientPackages)
	if request.Daemons {
		wanted = append(wanted, daemonPackages...)
	}
	isInstalled := func(name string) bool {
		out, _ := run(ctx, "dpkg-query", "--show", "--showformat=${db:Status-Status}", name)
		return out == "installed"
	}
	if wanted = slices.DeleteFunc(wanted, isInstalled); len(wanted) == 0 {
		return nil
	}
	updateLists(ctx)
	if request.Daemons && availableRelease(ctx, "ceph-volume") > 0 { // Before Ceph 17, ceph-osd includes it.
		wanted = append(wanted, "ceph-volume")
	}
	if _, err := run(ctx, append([]string{"apt-get", "install", "-y", "-qq", "--no-install-recommends", "--no-remove", "-o", "DPkg::Lock::Timeout=300", "-o", "Dpkg::Use-Pty=0"}, wanted...)...); err != nil {
		return fmt.Errorf("install %s, which come with `make bundle WITH=ceph`: %w", strings.Join(wanted, ", "), err)
	}
	return nil
}
