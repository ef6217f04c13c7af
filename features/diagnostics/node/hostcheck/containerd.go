package hostcheck

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/preflight"
	"github.com/tripod-cluster/tripod/internal/host/containerdinfo"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
)

const containerdTimeout = 15 * time.Second

// Containerd checks the container runtime.
type Containerd struct {
	Config config.Config
	Peers  []string // as HOST:PORT
	// BeforeJoin means that `noded join` is yet to start and configure containerd, and noded to import the images.
	BeforeJoin bool
}

// Check returns the results, and the directory of containerd's images.
func (c Containerd) Check(ctx context.Context) (report health.Report, imageDir string) {
	imageDir = "/var/lib/containerd"
	ctx, cancel := context.WithTimeout(ctx, containerdTimeout)
	defer cancel()
	client, err := cri.Dial(c.Config.CRIEndpoint)
	if err != nil {
		return health.Report{health.CheckContainerd.Fail(err.Error(), "correct criEndpoint in noded.yaml")}, imageDir
	}
	defer func() { _ = client.Close(ctx) }() // Only queries were sent.
	executable, lookupErr := exec.LookPath("containerd")
	settings, err := (&containerdinfo.Reader{Client: client, Endpoint: c.Config.CRIEndpoint}).Read(ctx)
	switch {
	case err != nil && lookupErr != nil:
		return health.Report{health.CheckContainerd.Fail("containerd is not installed", "run `apt-get install containerd`")}, imageDir
	case c.BeforeJoin && bootstrap.JoinWritesContainerdConfig(bootstrap.ContainerdConfigFile):
		report = append(report, health.CheckContainerd.Pass("containerd is installed, and `noded join` writes its configuration"))
	case err != nil:
		report = append(report, health.CheckContainerd.Fail("containerd does not answer: "+err.Error(),
			"remove cri from disabled_plugins in "+bootstrap.ContainerdConfigFile+" if it is there, run `systemctl restart containerd`, and see `journalctl -u containerd`"))
	default:
		image, err := client.ImageStatus(ctx, &runtimeapi.ImageSpec{Image: settings.SandboxImage}, false)
		report = append(report, c.checkSettings(settings, cri.CgroupDriver(ctx, client)), c.checkSandboxImage(settings, err == nil && image.GetImage() != nil), Mirrors(settings))
		report = append(report, OCIRuntime(settings, c.Config.OCIRuntime))
	}
	if err == nil {
		report = append(report, Proxy(settings, c.Peers))
	}
	if !settings.AppArmorDisabled {
		report = append(report, Host{}.AppArmor(executable, c.Config.OCIRuntime))
	}
	if info, err := client.ImageFsInfo(ctx); err == nil && len(info.GetImageFilesystems()) > 0 {
		imageDir = info.ImageFilesystems[0].GetFsId().GetMountpoint()
	}
	return report, imageDir
}

func (c Containerd) checkSettings(settings containerdinfo.Settings, runtimeDriver string) health.Result {
	driver := cgroups.Driver(c.Config.CgroupDriver)
	if driver != cgroups.Systemd && driver != cgroups.Cgroupfs {
		driver = cgroups.Detect()
	}
	if problem, fix := settings.SandboxProblem(string(driver)); problem != "" {
		return health.CheckContainerd.Fail(problem, fix)
	}
	if runtimeDriver != "" && runtimeDriver != string(driver) {
		return health.CheckContainerd.Warn(fmt.Sprintf("containerd's cgroup driver is %s and noded's is %s, so containers escape the limits of their pod", runtimeDriver, driver),
			containerdinfo.Fix(fmt.Sprintf("SystemdCgroup = %v", driver == cgroups.Systemd)))
	}
	return health.CheckContainerd.Pass("containerd answers, and the cgroup driver is " + string(driver))
}

func (c Containerd) checkSandboxImage(settings containerdinfo.Settings, present bool) health.Result {
	image := settings.SandboxImage
	switch {
	case image == "":
		return health.CheckSandboxImage.Warn("cannot determine containerd's sandbox image", "if its configuration has changed, run `systemctl restart containerd`")
	case present:
		return health.CheckSandboxImage.Pass("containerd has its sandbox image " + image)
	case image == bootstrap.DefaultSandboxImage:
		return health.CheckSandboxImage.Pass("noded imports containerd's sandbox image " + image)
	}
	result := health.CheckSandboxImage.Fail
	archives, _ := os.ReadDir(c.Config.ImagesDir) // The directory is optional.
	if c.BeforeJoin && (len(archives) > 0 || !settings.IgnoresMirrors) {
		result = health.CheckSandboxImage.Warn // An archive or the supply may provide the image.
	}
	return result("containerd's sandbox image "+image+" is not on this host, and no pod can start without it",
		containerdinfo.SandboxImageFix(bootstrap.DefaultSandboxImage)+", or copy an archive of the image into "+c.Config.ImagesDir)
}

// Mirrors warns if containerd does not read the registry mirrors that noded configures.
func Mirrors(settings containerdinfo.Settings) health.Result {
	if settings.IgnoresMirrors {
		return health.CheckRegistryMirrors.Warn("containerd does not pull from the supply, because it does not read "+containerdinfo.RegistryConfigDir,
			"move any registry.mirrors and registry.configs.*.tls tables into hosts.toml files, because containerd rejects them together with config_path; then "+
				containerdinfo.Fix(fmt.Sprintf("the registry's config_path = %q", containerdinfo.RegistryConfigDir)))
	}
	return health.CheckRegistryMirrors.Pass("containerd reads registry mirrors from " + containerdinfo.RegistryConfigDir)
}

// Proxy warns if containerd pulls from the peers through an HTTP proxy.
func Proxy(settings containerdinfo.Settings, peers []string) health.Result {
	return preflight.Proxy("containerd", settings.Environment, peers, "with `systemctl edit containerd` and restart containerd, so that it pulls from the supply directly")
}
