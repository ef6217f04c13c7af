// Package catalog is the packaged application that tests take through upgrades and failures. It has a local volume, a
// network policy, and an image that exists only in the supply. Its testbed needs the demo and the image client.
package catalog

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	// Namespace holds the application's objects.
	Namespace = "catalog"
	// VolumePod is the pod that mounts the volume.
	VolumePod = "records-0"
	// ServerSelector selects the only pod of the application's Deployment.
	ServerSelector = "app=server"
)

// packScript builds both versions with the tripod-pack of the testbed's repository, which may be that of a release.
const packScript = `
tools=$1
dpkg-deb -x "$TRIPOD_STATE"/repo/tripod-pack_*.deb "$tools"
go build -ldflags '-s -w' -o "$tools/" ./packaging/images/pack ./packaging/images/web
"$tools/pack" -o "$tools/image.tar" -name catalog.example/web:1 -binary "$tools/web" -entrypoint /web
for version in 1 2; do
  sed "s/@VERSION@/$version/" test/harness/catalog/application.yaml >"$tools/catalog.yaml"
  "$tools/usr/bin/tripod-pack" application --name catalog --version $version --namespace catalog \
    --image "$tools/image.tar" --without-images -o "$TRIPOD_FILES" "$tools/catalog.yaml"
done`

// Application is the application on one testbed. Its state lives as long as the fleet, so a later run can continue.
type Application struct{ bed *testbed.Testbed }

// On returns the application of a testbed, whether or not it is installed.
func On(bed *testbed.Testbed) Application { return Application{bed} }

// AddToSupply builds the versions 1 and 2, and adds them to the supply.
func (a Application) AddToSupply(t *testing.T) {
	t.Helper()
	a.bed.Local(t, packScript, t.TempDir())
	a.bed.Host(1).Run(t, "controld supply add --unsigned /srv/files/catalog_*.deb")
}

// Install installs a version with apt.
func (a Application) Install(t *testing.T, version int) {
	t.Helper()
	a.bed.Host(1).Await(t, fmt.Sprintf("apt-get update -qq; apt-cache show catalog=%d | grep -q ^Package", version))
	a.bed.Host(1).Run(t, fmt.Sprintf("apt-get install -y -qq catalog=%d", version))
}

// Check checks the application's version, its network policy, its volume and the demo's load balancer. It appends when
// to the records on the volume, which each later check must find.
func (a Application) Check(t *testing.T, when string, version int) {
	t.Helper()
	const page = "Tripod serves this page"
	get := func(pod, url string) (string, error) { return a.kubectl("exec", pod, "--", "/web", "get", url) }
	awaitText(t, when+": the allowed pod reaches the application", fmt.Sprintf("who=version-%d", version), func() (string, error) {
		return get("allowed", "http://server/")
	})
	awaitText(t, when+": the denied pod reaches a Service without a policy", page, func() (string, error) {
		return get("denied", "http://hello.default/")
	})
	if out, err := get("denied", "http://server/"); err == nil || !strings.Contains(out+err.Error(), "Client.Timeout") {
		t.Errorf("%s: the denied pod got %q (%v) from the application, want a timeout", when, out, err)
	}
	awaitText(t, when+": the load balancer answers", page, func() (string, error) {
		address, err := a.loadBalancerAddress()
		if err != nil {
			return "", err
		}
		return a.bed.Fleet.Run(t.Context(), "curl", "-sS", "--noproxy", "*", "--max-time", "5", "http://"+address+"/")
	})
	a.CheckVolume(t, when)
}

// CheckVolume is the part of Check that reads and extends the records on the volume.
func (a Application) CheckVolume(t *testing.T, when string) {
	t.Helper()
	reference := filepath.Join(a.bed.State, "catalog-records")
	want, err := os.ReadFile(reference)
	if !os.IsNotExist(err) {
		testbed.Must(t, err)
	}
	testbed.Await(t, when+": the volume has all records", func() error {
		got, err := a.kubectl("exec", VolumePod, "--", "sh", "-c", "touch /data/records && cat /data/records")
		if err == nil && got != strings.TrimSpace(string(want)) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return err
	})
	if _, err := a.kubectl("exec", VolumePod, "--", "sh", "-c", `echo "$0" >>/data/records`, when); err != nil {
		t.Fatalf("%s: write to the volume: %v", when, err)
	}
	testbed.Must(t, os.WriteFile(reference, append(want, when+"\n"...), 0o600))
}

func (a Application) loadBalancerAddress() (string, error) {
	return a.bed.TryKubectl("get", "service", "hello", "-o", "jsonpath={.status.loadBalancer.ingress[0].ip}")
}

func (a Application) kubectl(args ...string) (string, error) {
	return a.bed.TryKubectl(append([]string{"-n", Namespace}, args...)...)
}

func awaitText(t *testing.T, what, want string, get func() (string, error)) {
	t.Helper()
	testbed.Await(t, what, func() error {
		got, err := get()
		if err == nil && !strings.Contains(got, want) {
			return fmt.Errorf("got %q, want a text with %q", got, want)
		}
		return err
	})
}
