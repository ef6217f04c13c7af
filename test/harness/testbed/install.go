package testbed

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/fleet"
)

const (
	workerPackages = "noded kubectl"
	peerPackages   = "controld " + workerPackages
)

// prepareStateScript takes a released commit or an empty string, and the names of images.
const prepareStateScript = `
version=$1; shift
if [ -z "$version" ]; then
  ln -s "$PWD/.tripod/repo" "$TRIPOD_STATE/repo"
else
  packages=$(RELEASE=$version test/tools/released packages)
  BUNDLE_RELEASES=$FLEET_RELEASE packaging/build-repo "$packages" "$TRIPOD_STATE/repo"
fi
mkdir "$TRIPOD_STATE/images"
for name; do
  archives=(.tripod/images/$name.tar)
  if [ -e "${archives[0]}" ]; then cp "${archives[@]}" "$TRIPOD_STATE/images"; else packaging/images/build "$TRIPOD_STATE/images" "$name"; fi
done`

// install replaces whatever fleet has this testbed's name.
func (b *Testbed) install(ctx context.Context) error {
	hook := func(f func(*Testbed) error) func(context.Context) error {
		return func(context.Context) error {
			if f == nil {
				return nil
			}
			return f(b)
		}
	}
	for _, step := range []func(context.Context) error{
		b.Fleet.Down, b.prepareState, hook(b.spec.BeforeBoot), b.boot, hook(b.spec.BeforeInstall), b.createCluster,
	} {
		if err := step(ctx); err != nil {
			return fmt.Errorf("install the testbed %s: %w", b.spec.Name, err)
		}
	}
	return os.WriteFile(b.summaryFile(), []byte(b.spec.summary()), 0o600)
}

// summaryFile exists once the installation is complete.
func (b *Testbed) summaryFile() string { return filepath.Join(b.State, "spec") }

func (b *Testbed) prepareState(ctx context.Context) error {
	if err := os.MkdirAll(b.Files, 0o755); err != nil {
		return err
	}
	var exports strings.Builder
	for _, variable := range b.variables() {
		fmt.Fprintln(&exports, "export", Quote(variable))
	}
	if err := os.WriteFile(filepath.Join(b.State, "env"), []byte(exports.String()), 0o600); err != nil {
		return err
	}
	return b.Stream(ctx, prepareStateScript, append([]string{b.spec.Version}, b.spec.Images...)...)
}

func (b *Testbed) boot(ctx context.Context) error {
	last := 0
	for _, group := range []struct {
		hosts    int
		packages string
	}{{b.spec.Peers, peerPackages}, {b.spec.Workers, workerPackages}, {b.spec.Spare, peerPackages}, {b.spec.Bare, ""}} {
		if group.hosts == 0 {
			continue
		}
		last += group.hosts
		if err := b.Stream(ctx, fmt.Sprintf("FLEET_PACKAGES=%q exec test/fleet/fleet up %d", group.packages, last)); err != nil {
			return err
		}
	}
	return nil
}

func (b *Testbed) createCluster(ctx context.Context) error {
	if b.spec.Peers == 0 {
		return nil
	}
	demo := 0
	if b.spec.Demo {
		demo = 1
	}
	return b.Stream(ctx, fmt.Sprintf("FLEET_PEERS=%d FLEET_WORKERS=%d FLEET_DEMO=%d exec test/fleet/up.sh", b.spec.Peers, b.spec.Workers, demo))
}

// Install installs packages from /srv/repo.
func (h Host) Install(t testing.TB, packages ...string) {
	t.Helper()
	h.Run(t, "/srv/repo/setup; apt-get install -y -qq -o Dpkg::Use-Pty=0 -o Dpkg::Options::=--force-unsafe-io "+strings.Join(packages, " "))
}

// JoinPeer joins the host's controld to the cluster of a peer.
func (h Host) JoinPeer(t testing.TB, peer Host) {
	t.Helper()
	h.Run(t, "controld join "+peer.Run(t, "controld token --role peer -o token"))
}

// JoinNode configures the host's noded with ConfigureNode, and joins it to the cluster of a peer.
func (h Host) JoinNode(t testing.TB, peer Host) {
	t.Helper()
	h.ConfigureNode(t)
	h.Run(t, "noded join "+peer.Run(t, "controld token --role node -o token"))
}

// ConfigureNode gives an installed noded the testbed's images, and the settings for hosts that share one machine.
func (h Host) ConfigureNode(t testing.TB) {
	t.Helper()
	h.CopyFile(t, filepath.Join(fleet.Top(), "test/fleet/noded.yaml"), "/etc/noded/noded.yaml")
	if runtime := os.Getenv("FLEET_OCI_RUNTIME"); runtime != "" {
		script, err := os.ReadFile(filepath.Join(fleet.Top(), "test/fleet/select-oci-runtime"))
		Must(t, err)
		h.Run(t, "set -- "+Quote(runtime)+"\n"+string(script))
	}
	h.Run(t, `for archive in /srv/images/*.tar; do [ ! -e "$archive" ] || cp "$archive" /var/lib/noded/images/; done`)
}
