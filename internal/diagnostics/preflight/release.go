package preflight

import (
	"cmp"
	"strings"

	"github.com/tripod-cluster/tripod/internal/host/osrelease"
)

// Release checks the operating system below root ("" for this host). An unsupported release is only a warning, because
// the daemons are statically linked.
func Release(root string) Result {
	const check = "release"
	release, err := osrelease.Read(root)
	if err != nil {
		return Warn(check, err.Error(), "restore /etc/os-release by reinstalling the package base-files")
	}
	name := cmp.Or(release.PrettyName, release.Suite(), "this operating system")
	if !release.Supported() {
		return Warn(check, name+" is not a supported release",
			"install the dependencies from the distribution's own repository, or use one of "+strings.Join(osrelease.SupportedSuites(), ", "))
	}
	return Pass(check, name)
}
