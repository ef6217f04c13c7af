package preflight

import (
	"cmp"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/host/osrelease"
)

// Release checks the operating system below root ("" for this host). An unsupported release is only a warning, because
// the daemons are statically linked.
func Release(root string) health.Result {
	release, err := osrelease.Read(root)
	if err != nil {
		return health.CheckRelease.Warn(err.Error(), "restore /etc/os-release by reinstalling the package base-files")
	}
	name := cmp.Or(release.PrettyName, release.Suite(), "this operating system")
	if !release.Supported() {
		return health.CheckRelease.Warn(name+" is not a supported release",
			"install the dependencies from the distribution's own repository, or use one of "+strings.Join(osrelease.SupportedSuites(), ", "))
	}
	return health.CheckRelease.Pass(name)
}
