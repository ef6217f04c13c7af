//go:build cluster

package updates

import (
	"crypto/sha3"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	pt "github.com/tripod-cluster/tripod/cmd/tripod-pack/pack/packtest"
	"github.com/tripod-cluster/tripod/features/supply/intake"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// The layers are padded with this many bytes that do not compress.
const (
	baseLayerPadding  = 64 << 20
	smallLayerPadding = 1 << 20
)

// The pull policy makes the node ask the supply even for an image that it has.
const deployment = `apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      containers: [{name: web, image: "tripod.local/shop:%s", imagePullPolicy: Always, command: [/web]}]
`

// prepareMedia puts Tripod's bundle and the application's program on the media.
const prepareMedia = `mkdir "$TRIPOD_FILES/tripod"
tar -xf "$1" -C "$TRIPOD_FILES/tripod" --strip-components=1
go build -ldflags '-s -w' -o "$TRIPOD_FILES/web" ./packaging/images/web`

// site is one host, which sees the directory media as /srv/media.
type site struct {
	t     *testing.T
	host  testbed.Host
	media string
}

// pack runs tripod-pack outside the site, in the media directory.
func (s site) pack(args ...string) {
	s.t.Helper()
	s.t.Log(pt.Run(s.t, "env", append([]string{"-C", s.media, testbed.BuildPath("bin", "tripod-pack")}, args...)...))
}

func (s site) glob(patterns ...string) (paths []string) {
	for _, pattern := range patterns {
		matches, err := filepath.Glob(filepath.Join(s.media, pattern))
		pt.Must(s.t, err)
		paths = append(paths, matches...)
	}
	return paths
}

// buildShop writes shop_VERSION_all.deb.
func (s site) buildShop(base []byte, version string, flags ...string) {
	small := pt.Tar(s.t, map[string]string{"page": "version " + version, "assets": string(sha3.SumSHAKE128([]byte(version), smallLayerPadding))})
	image := pt.LayeredArchive(s.t, "tripod.local/shop:"+version, base, small)
	s.pack(append([]string{"application", "--name=shop", "--version", version, "--image", image, pt.File(s.t, "shop.yaml", fmt.Sprintf(deployment, version))}, flags...)...)
}

// tripodInputs returns the arguments that put the contents of Tripod's bundle into another bundle.
func (s site) tripodInputs() []string {
	inputs := s.glob("tripod/*.deb", "tripod/images/*", "tripod/setup", "tripod/*.gpg")
	for _, pool := range s.glob("tripod/pool/*") {
		suite, dir := filepath.Base(pool), s.t.TempDir()
		for _, file := range s.glob("tripod/pool/" + suite + "/*") {
			pt.Must(s.t, os.Symlink(file, filepath.Join(dir, strings.TrimSuffix(filepath.Base(file), intake.SuitePackageSuffix)+".deb")))
		}
		inputs = append(inputs, "--suite="+suite+"="+dir)
		s.t.Logf("figure: the full bundle has the suite %s", suite)
	}
	return inputs
}

func (s site) installShop(version string) {
	s.t.Helper()
	s.host.Run(s.t, "apt-get clean; apt-get update; apt-get install -y --allow-downgrades shop="+version)
	s.host.AwaitEqual(s.t, "kubectl exec deployment/shop -- /web get 'http://127.0.0.1:8080/files?path=/page'", "version "+version)
}

func (s site) reportSize(file, description string) int64 {
	fi, err := os.Stat(filepath.Join(s.media, file))
	pt.Must(s.t, err)
	s.t.Logf("figure: %s: %.2f MiB (%d bytes)", description, float64(fi.Size())/(1<<20), fi.Size())
	return fi.Size()
}

func TestUpdateBundle_OneChangedLayer(t *testing.T) {
	bed := testbed.New(t, testbed.Spec{Name: "updates", WaitLimit: 5 * time.Minute, Bare: 1, WithoutRepository: true, FilesAt: "/srv/media"})
	bed.Local(t, prepareMedia, bed.Bundle(t))
	s := site{t, bed.Host(1), bed.Files}
	bundle := []string{"bundle", "--key", bed.Local(t, "packaging/signing-key")}
	tripod := s.tripodInputs()
	base := pt.Tar(t, map[string]string{"web": pt.Read(t, s.media, "web"), "libraries": string(sha3.SumSHAKE128(nil, baseLayerPadding))})

	t.Log("Install Tripod and version 1 from the full bundle.")
	s.buildShop(base, "1")
	s.pack(slices.Concat(bundle, tripod, []string{"-o", "full-1", "shop_1_all.deb"})...)
	s.host.Run(t, `cd /srv/media; full-1/setup
		apt-get install -y -o Dpkg::Options::=--force-unsafe-io controld noded kubectl
		controld init >/dev/null
		controld supply add full-1`)
	s.host.ConfigureNode(t)
	s.host.Run(t, "controld token --role node -o token | noded join -")
	s.installShop("1")

	t.Log("Export the inventory and build the updates.")
	inventory := pt.File(t, "site.json", s.host.Run(t, "controld supply inventory /root/site.json >&2; cat /root/site.json"))
	s.buildShop(base, "2", "--inventory", inventory)
	s.pack(slices.Concat(bundle, tripod, []string{"-o", "full-2.tar", "shop_2_all.deb"})...)
	s.pack("reduce", "--inventory", inventory, "-o", "update.tar", "full-2.tar")
	s.pack(slices.Concat(bundle, []string{"--inventory", inventory, "-o", "shop-update.tar", "shop_2_all.deb"})...)
	s.reportSize("full-2.tar", "full bundle, Tripod and the application")
	s.reportSize("shop_2_all.deb", "application package")
	for _, size := range []int64{s.reportSize("update.tar", "update bundle, Tripod and the application"), s.reportSize("shop-update.tar", "update bundle, only the application")} {
		if size > 2*smallLayerPadding {
			t.Errorf("got an update of %d bytes, want at most twice the size of the changed layer", size)
		}
	}
	pt.Must(t, os.Remove(filepath.Join(s.media, "full-2.tar")))

	t.Log("Upgrade, and roll back.")
	t.Log(s.host.Run(t, "cd /srv/media; controld supply add update.tar"))
	s.installShop("2")
	s.installShop("1")

	t.Log("Lose the supply's files, as after a restore on a new host. The inventory is now stale.")
	s.host.Run(t, "rm /var/lib/controld/supply/sha256/*")
	const state = "controld supply inventory; ls /var/lib/controld/supply/sha256"
	before := s.host.Run(t, state)
	t.Log(s.host.ExpectFailure(t, "cd /srv/media; controld supply add shop-update.tar",
		"nothing was added", digest.FromBytes(base).String()+" in shop_2_all.deb", "controld supply inventory"))
	if after := s.host.Run(t, state); after != before {
		t.Errorf("after the refused update: got the supply\n%s\nwant\n%s", after, before)
	}

	t.Log("Recover by adding the bundles in their original order.")
	s.host.Run(t, "cd /srv/media; controld supply add full-1; controld supply add shop-update.tar")
	s.installShop("2")
}
