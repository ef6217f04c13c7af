// Package containerdinfo reads the settings that a running containerd uses, whichever files they came from.
//
// containerd 1.6 and 1.7 report all CRI settings in their verbose status. containerd 2 omits the image settings there, so
// its own executable is asked to evaluate the configuration files.
package containerdinfo

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// RegistryConfigDir is where noded configures the peers as registry mirrors.
const RegistryConfigDir = "/etc/containerd/certs.d"

// Settings are containerd's effective settings. What cannot be determined has its zero value, which never indicates a
// problem.
type Settings struct {
	SandboxImage string
	// SandboxImageFromFile means that SandboxImage was derived from the configuration files, not reported by the daemon.
	SandboxImageFromFile bool
	// IgnoresMirrors means that config_path does not make containerd read RegistryConfigDir.
	IgnoresMirrors bool
	// SystemdCgroup is that option of the default runtime handler, if the handler is runc.
	SystemdCgroup bool
	// OCIRuntime is the name or path of the program that the default handler runs, if that handler uses runc's shim.
	OCIRuntime string
	// CannotSetOOMScore means that containerd gives sandboxes an OOM score that the kernel will refuse.
	CannotSetOOMScore bool
	AppArmorDisabled  bool
	// Environment has KEY=VALUE entries, which may contain secrets.
	Environment []string
	StartedAt   time.Time
}

// SandboxError returns why these settings prevent every pod sandbox from starting, with the fix, or nil. cgroupDriver is
// noded's driver.
func (s Settings) SandboxError(cgroupDriver string) error {
	problem, fix := s.SandboxProblem(cgroupDriver)
	if problem == "" {
		return nil
	}
	return fmt.Errorf("%s: %s", problem, fix)
}

// SandboxProblem is like SandboxError, but returns the problem and the fix separately. Both are empty if there is none.
func (s Settings) SandboxProblem(cgroupDriver string) (problem, fix string) {
	switch {
	case s.SystemdCgroup && cgroupDriver == "cgroupfs": // With the opposite mismatch, runc still starts containers.
		return "no pod can start, because containerd's cgroup driver is systemd and noded's is cgroupfs", Fix("SystemdCgroup = false")
	case s.CannotSetOOMScore:
		return "no pod can start, because containerd lacks CAP_SYS_RESOURCE to lower OOM scores", Fix("restrict_oom_score_adj = true")
	}
	return "", ""
}

// Fix tells the operator how to apply a setting.
func Fix(setting string) string {
	return "set " + setting + " in /etc/containerd/config.toml and run `systemctl restart containerd`"
}

// SandboxImageFix tells the operator how to make containerd use image for sandboxes.
func SandboxImageFix(image string) string {
	return Fix(fmt.Sprintf("sandbox_image = %q (pinned_images.sandbox in a version 3 file)", image))
}

// StatusClient is the part of a CRI client that a Reader needs.
type StatusClient interface {
	Status(ctx context.Context, verbose bool) (*runtimeapi.StatusResponse, error)
}

// Reader reads the settings once for each start of containerd. It is safe for concurrent use.
type Reader struct {
	Client StatusClient
	// Endpoint is the CRI socket, as unix:///PATH or a path.
	Endpoint string

	mu     sync.Mutex
	cached Settings
}

// Read returns the settings. For a runtime other than containerd, they are empty.
func (r *Reader) Read(ctx context.Context) (Settings, error) {
	socket := strings.TrimPrefix(r.Endpoint, "unix://")
	info, err := os.Stat(socket)
	if err != nil {
		return Settings{}, err
	}
	startedAt := info.ModTime() // containerd creates the socket at each start.
	r.mu.Lock()
	cached := r.cached
	r.mu.Unlock()
	if cached.StartedAt.Equal(startedAt) {
		return cached, nil
	}
	status, err := r.Client.Status(ctx, true)
	if err != nil {
		return Settings{}, err
	}
	settings := effectiveSettings(ctx, status.GetInfo()["config"], findProcess(ctx, socket), startedAt)
	if err := ctx.Err(); err != nil { // The settings may be incomplete.
		return Settings{}, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cached = settings
	return settings, nil
}

// reportedConfig is the entry "config" of containerd's verbose CRI status.
type reportedConfig struct {
	SandboxImage        string
	Registry            *struct{ ConfigPath string }
	RestrictOOMScoreAdj bool
	DisableApparmor     bool
	Containerd          struct {
		DefaultRuntimeName string
		Runtimes           map[string]struct {
			RuntimeType string
			Options     struct {
				SystemdCgroup bool
				BinaryName    string
			}
		}
	}
}

// effectiveSettings combines the reported configuration with what the process shows. daemon may be nil.
func effectiveSettings(ctx context.Context, reported string, daemon *process, startedAt time.Time) Settings {
	var config reportedConfig
	if json.Unmarshal([]byte(reported), &config) != nil {
		return Settings{StartedAt: startedAt}
	}
	handler := config.Containerd.Runtimes[config.Containerd.DefaultRuntimeName]
	runc := handler.RuntimeType == "io.containerd.runc.v2"
	s := Settings{
		SandboxImage:     config.SandboxImage,
		IgnoresMirrors:   config.Registry != nil && !includesMirrors(config.Registry.ConfigPath),
		SystemdCgroup:    runc && handler.Options.SystemdCgroup,
		AppArmorDisabled: config.DisableApparmor,
		StartedAt:        startedAt,
	}
	if runc {
		s.OCIRuntime = cmp.Or(handler.Options.BinaryName, "runc")
	}
	if daemon == nil {
		return s
	}
	s.Environment = daemon.list("environ")
	s.CannotSetOOMScore = runc && !config.RestrictOOMScoreAdj && daemon.cannotSetSandboxOOMScore()
	if config.Registry == nil {
		image, configPath := parseImageSettings(daemon.evaluateConfig(ctx, startedAt))
		// containerd 2.0 and 2.1 have no default, and the transfer service takes a list of directories for a single path.
		s.IgnoresMirrors = image+configPath != "" && filepath.Clean(configPath) != RegistryConfigDir
		if s.SandboxImage == "" {
			s.SandboxImage, s.SandboxImageFromFile = image, image != ""
		}
	}
	return s
}

func includesMirrors(configPath string) bool {
	return slices.ContainsFunc(filepath.SplitList(configPath), func(dir string) bool { return filepath.Clean(dir) == RegistryConfigDir })
}

// parseImageSettings reads a configuration as containerd 2 prints it: with full table names and one key on each line.
func parseImageSettings(config string) (sandboxImage, configPath string) {
	var table string
	for line := range strings.Lines(strings.NewReplacer(`'`, "", `"`, "").Replace(config)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " = ")
		switch {
		case strings.HasPrefix(key, "["):
			table = key
		case table == "[plugins.io.containerd.cri.v1.images.pinned_images]" && key == "sandbox":
			sandboxImage = value
		case table == "[plugins.io.containerd.cri.v1.images.registry]" && key == "config_path":
			configPath = value
		}
	}
	return sandboxImage, configPath
}
