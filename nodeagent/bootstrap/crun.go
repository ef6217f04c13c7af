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

	"k8s.io/apimachinery/pkg/util/version"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

// Crun is the value of ociRuntime that selects crun, and the name of its program and of its handler in containerd.
const Crun = "crun"

const (
	crunCheckTimeout = 30 * time.Second
	// hybridControllersFile lists the controllers of cgroup v2 on a host that also has v1.
	hybridControllersFile = "/sys/fs/cgroup/unified/cgroup.controllers"
)

// minCrunForContainerd2 is the first crun that accepts version 1.2 of the OCI runtime specification (containerd pull
// request 9848).
var minCrunForContainerd2 = version.MustParseGeneric("1.14.3")

// CheckCrun returns why this host cannot start pods with crun, or nil. It runs crun and containerd for their versions.
func CheckCrun(ctx context.Context) error {
	if err := checkCrun(ctx, hybridControllersFile); err != nil {
		return fmt.Errorf("ociRuntime: %w, or set ociRuntime to runc", err)
	}
	return nil
}

func checkCrun(ctx context.Context, controllersFile string) error {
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
	controllers, _ := os.ReadFile(controllersFile) // Only a hybrid host has the file.
	if names := strings.TrimSpace(string(controllers)); names != "" {
		return fmt.Errorf("crun does not run on a host that has controllers in both cgroup v1 and v2 (%s): boot it with cgroup v2 only", names)
	}
	// A development build may have no version number, and the join reports a containerd that does not run.
	if have, err := version.ParseGeneric(words[2]); err == nil && have.LessThan(minCrunForContainerd2) && hasContainerd2(ctx) {
		return fmt.Errorf("crun %s is too old for containerd 2: install %s or newer", have, minCrunForContainerd2)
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
