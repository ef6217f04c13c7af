package appinstall

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// removalDaemon has the application shop until it is removed by name.
type removalDaemon struct {
	isDown, isRemoved bool
	filesDeleted      bool
	sharedWith        []string
	onOtherPeers      []applications.Status
}

func (d *removalDaemon) Send(route hostapi.Spec, r *http.Request) (*http.Response, error) {
	if d.isDown {
		return nil, errors.New("connection refused")
	}
	d.isRemoved = d.isRemoved || r.URL.Query().Get("remove") == "shop"
	d.filesDeleted = d.filesDeleted || r.URL.Query().Get("filesDeleted") == "true"
	var all []applications.Status
	if !d.isRemoved {
		all = append(all, applications.Status{Name: "shop", State: applications.Applied, SharedWith: d.sharedWith})
	}
	response := httptest.NewRecorder()
	var err error
	if route.Path == applications.AllPeersRoute.Path {
		err = json.NewEncoder(response).Encode(applications.AllPeersStatus{Applications: append(all, d.onOtherPeers...)})
	} else {
		err = json.NewEncoder(response).Encode(all)
	}
	return response.Result(), err
}

func TestRemove_OutcomeAndFilesLeft(t *testing.T) {
	broken := []applications.Status{{Name: "store", State: applications.Broken}}
	for _, c := range []struct {
		name        string
		file, text  string
		daemon      removalDaemon
		byDpkg      bool
		wantRemoved bool
		wantErr     string
		wantLeft    string // a pattern for the only file that is left
	}{
		{name: "a package", file: "shop.yaml", text: installedMarker, daemon: removalDaemon{onOtherPeers: broken}, byDpkg: true, wantRemoved: true},
		{name: "the operator's file", file: "shop.yaml", wantRemoved: true, wantLeft: ".removed-shop-*/shop.yaml"},
		{name: "the operator's directory", file: "Shop/a.yml", wantRemoved: true, wantLeft: ".removed-shop-*/Shop/a.yml"},
		{name: "the operator's file under dpkg", file: "shop.yaml", byDpkg: true, wantRemoved: true, wantLeft: "shop.yaml"},
		{name: "no file", wantRemoved: true},
		{name: "no file, and another is broken", daemon: removalDaemon{onOtherPeers: broken}, wantErr: "may have moved to store"},
		{name: "the same under dpkg", daemon: removalDaemon{onOtherPeers: broken}, byDpkg: true},
		{name: "not serving", file: "shop.yaml", text: installedMarker, daemon: removalDaemon{isDown: true}, byDpkg: true, wantLeft: ".remove-shop"},
		{name: "not serving, and no file", daemon: removalDaemon{isDown: true}, wantErr: "not serving"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			if c.byDpkg {
				simulateDpkgMaintainerScript(t, "install")
			}
			if c.file != "" {
				writeTestFile(t, filepath.Join(dir, c.file), c.text)
			}
			err := Installer{Name: "shop", File: dir + "/shop.yaml", Daemon: &c.daemon, Out: io.Discard}.Remove(t.Context(), false)
			if (err != nil) != (c.wantErr != "") || err != nil && !strings.Contains(err.Error(), c.wantErr) || c.daemon.isRemoved != c.wantRemoved {
				t.Errorf("got the error %v and a request: %t, want %q and %t", err, c.daemon.isRemoved, c.wantErr, c.wantRemoved)
			}
			var want []string
			if c.wantLeft != "" {
				if want, _ = filepath.Glob(filepath.Join(dir, c.wantLeft)); len(want) != 1 {
					t.Errorf("got %q, want one file %s", want, c.wantLeft)
				}
			}
			if got := filesBelow(t, dir); !slices.Equal(got, want) {
				t.Errorf("got the files %q, want %q", got, want)
			}
		})
	}
}

func TestRemove_SaysWhetherItDeletedTheFiles(t *testing.T) {
	for _, hasFile := range []bool{true, false} {
		file, daemon := t.TempDir()+"/shop.yaml", &removalDaemon{}
		if hasFile {
			writeTestFile(t, file, installedMarker)
		}
		if err := (Installer{Name: "shop", File: file, Daemon: daemon, Out: io.Discard}).Remove(t.Context(), false); err != nil || daemon.filesDeleted != hasFile {
			t.Errorf("got %v and filesDeleted=%t, want %t", err, daemon.filesDeleted, hasFile)
		}
	}
}

func TestRemove_NamesTheApplicationThatKeepsObjects(t *testing.T) {
	var out strings.Builder
	file := writeTestFile(t, t.TempDir()+"/shop.yaml", installedMarker)
	err := Installer{Name: "shop", File: file, Daemon: &removalDaemon{sharedWith: []string{"web"}}, Out: &out}.Remove(t.Context(), false)
	if err != nil || !strings.Contains(out.String(), "also in web keep running") {
		t.Errorf("got %v and the output %q, want it to name web", err, out.String())
	}
}

func filesBelow(t *testing.T, dir string) (files []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files = append(files, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}
