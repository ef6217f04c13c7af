package appinstall

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func writeTestFile(t *testing.T, path, text string) string {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755)); err != nil {
		t.Fatal(err)
	}
	return path
}

// simulateDpkgMaintainerScript simulates the environment of a maintainer script of the package shop 1.0. In its dpkg database,
// controld has the given selection state.
func simulateDpkgMaintainerScript(t *testing.T, selection string) {
	prerequisite.Programs(t, "dpkg-query")
	dir := t.TempDir()
	const fields = " ok installed\nVersion: 1.0\nArchitecture: all\nMaintainer: nobody\nDescription: a test\n\n"
	writeTestFile(t, dir+"/status", "Package: controld\nStatus: "+selection+fields+"Package: shop\nStatus: install"+fields)
	t.Setenv("DPKG_ADMINDIR", dir)
	t.Setenv("DPKG_MAINTSCRIPT_PACKAGE", "shop")
}

// fakeDaemon returns the applications for a request with the given method.
type fakeDaemon func(method string) []applications.Status

func (d fakeDaemon) Send(_ hostapi.Spec, r *http.Request) (*http.Response, error) {
	response := httptest.NewRecorder()
	err := json.NewEncoder(response).Encode(d(r.Method))
	return response.Result(), err
}

func fakeApplicationsAPI(s applications.Status) fakeDaemon {
	s.Name = "shop"
	return func(string) []applications.Status { return []applications.Status{s} }
}

func shopInstaller(daemon fakeDaemon, out io.Writer, file string) Installer {
	return Installer{Name: "shop", File: file, Daemon: daemon, Out: out}
}

func TestRemoveApplication_KeepsItWhenControldIsRemoved(t *testing.T) {
	for selection, wantRemoved := range map[string]bool{"install": true, "hold": true, "deinstall": false, "purge": false} {
		simulateDpkgMaintainerScript(t, selection)
		file, posted := writeTestFile(t, t.TempDir()+"/shop.yaml", installedMarker), false
		api := func(method string) []applications.Status {
			if posted = posted || method == http.MethodPost; posted {
				return nil
			}
			return fakeApplicationsAPI(applications.Status{State: applications.Applied})(method)
		}
		err := shopInstaller(api, io.Discard, file).Remove(t.Context(), false)
		if _, statErr := os.Stat(file); err != nil || posted != wantRemoved || (statErr != nil) != wantRemoved {
			t.Errorf("controld selected for %s: got %v, posted %t, file %v; want removal %t", selection, err, posted, statErr, wantRemoved)
		}
	}
}

func TestRemoveApplication_ExitStatus(t *testing.T) {
	simulateDpkgMaintainerScript(t, "install")
	for _, c := range []struct {
		status  applications.Status
		wantErr bool
	}{
		{applications.Status{State: applications.Failing, FailedHook: "pre-delete"}, true},
		{applications.Status{State: applications.Failing, FailedHook: "post-delete"}, false},
		{applications.Status{State: applications.Failing, Peers: []string{"another"}}, false},
	} {
		file := writeTestFile(t, t.TempDir()+"/shop.yaml", installedMarker)
		if err := shopInstaller(fakeApplicationsAPI(c.status), io.Discard, file).Remove(t.Context(), false); (err != nil) != c.wantErr {
			t.Errorf("%+v: got %v, want an error: %t", c.status, err, c.wantErr)
		}
	}
}

func TestInstallApplication_PackageOfEarlierRelease(t *testing.T) {
	simulateDpkgMaintainerScript(t, "install")
	dir := t.TempDir()
	writeTestFile(t, dir+"/manifests.yaml", "---\n")
	if err := shopInstaller(fakeApplicationsAPI(applications.Status{State: applications.Applied}), io.Discard, dir+"/shop.yaml").Install(t.Context(), dir); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(dir + "/shop.yaml"); err != nil || applications.VersionOf(text) != "1.0" {
		t.Errorf("got %q, %v, want manifests with the version 1.0", text, err)
	}
}

func TestInstallApplication_WaitsForHookAndReportsItsFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, failsAt := t.TempDir(), time.Now().Add(2*applyTimeout)
		writeTestFile(t, dir+"/manifests.yaml", "---\n")
		api := func(method string) []applications.Status {
			if time.Now().Before(failsAt) {
				return fakeApplicationsAPI(applications.Status{State: applications.Applying, Waiting: "waiting for the hook"})(method)
			}
			return fakeApplicationsAPI(applications.Status{State: applications.Failing, Problem: "the hook failed", FailedHook: "pre-install"})(method)
		}
		var out strings.Builder
		err := shopInstaller(api, &out, dir+"/shop.yaml").Install(t.Context(), dir)
		if err == nil || !strings.Contains(err.Error(), "the hook failed") || out.String() != "waiting for the hook\n" || time.Since(failsAt) > time.Second {
			t.Errorf("got %v and output %q, %s after the failure; want the hook's failure at once", err, out.String(), time.Since(failsAt))
		}
	})
}

func TestInstallApplication_FailsIfClusterDoesNotListIt(t *testing.T) {
	dir := t.TempDir()
	writeTestFile(t, dir+"/manifests.yaml", "---\n")
	none := func(string) []applications.Status { return nil }
	if err := shopInstaller(none, io.Discard, dir+"/shop.yaml").Install(t.Context(), dir); err == nil {
		t.Error("got success, want an error")
	}
}
