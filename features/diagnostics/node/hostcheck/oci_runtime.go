package hostcheck

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/host/containerdinfo"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
)

// runtimeRecords matches the files in which containerd's shim records the OCI runtime of each container.
const runtimeRecords = "/run/containerd/io.containerd.runtime.v2.task/k8s.io/*/runtime"

// OCIRuntime warns if only one of containerd and noded.yaml selects crun, or if crun is needed but not installed. Any other
// default of containerd, such as a GPU vendor's wrapper, counts as runc.
func OCIRuntime(settings containerdinfo.Settings, configured string) health.Result {
	return checkOCIRuntime(settings, configured, runtimeRecords)
}

func checkOCIRuntime(settings containerdinfo.Settings, configured, records string) health.Result {
	const install = "run `apt-get install crun`"
	usesCrun, wantsCrun := filepath.Base(settings.OCIRuntime) == bootstrap.Crun, configured == bootstrap.Crun
	switch {
	case isMissingCrun(settings.OCIRuntime):
		return health.CheckOCIRuntime.Warn("containerd starts pods with crun, which is not installed", install)
	case !usesCrun && isMissingCrun(configured):
		return health.CheckOCIRuntime.Warn("ociRuntime is crun, which is not installed", install)
	case hasContainersOfMissingCrun(records):
		return health.CheckOCIRuntime.Warn("some pods were started with crun, which is not installed, so they cannot be stopped",
			install+", and replace those pods before you remove it")
	case usesCrun != wantsCrun:
		return health.CheckOCIRuntime.Warn(fmt.Sprintf("ociRuntime is %s, but containerd starts new pods with %s", configured, cmp.Or(settings.OCIRuntime, "another runtime")),
			"run `controld token` on a peer, and here the `noded join` command that it prints, which updates containerd's configuration")
	case usesCrun:
		return health.CheckOCIRuntime.Pass("containerd starts new pods with crun")
	}
	return health.CheckOCIRuntime.Pass("containerd does not use crun by default")
}

func isMissingCrun(program string) bool {
	if filepath.Base(program) != bootstrap.Crun {
		return false
	}
	_, err := exec.LookPath(program)
	return err != nil
}

func hasContainersOfMissingCrun(records string) bool {
	files, _ := filepath.Glob(records) // The pattern is valid.
	return slices.ContainsFunc(files, func(file string) bool {
		program, _ := os.ReadFile(file) // The container may have ended.
		return isMissingCrun(string(program))
	})
}
