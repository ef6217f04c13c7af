package packaging

import (
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

var documentationPath = regexp.MustCompile(`/usr/share/doc/[a-zA-Z0-9/._-]*[a-zA-Z0-9_-]`)

// Each package is checked alone, because a host may have only one of them.
func TestInstalledManual_InEachPackage(t *testing.T) {
	debs := buildPackages(t)
	architecture := strings.TrimSpace(mustRun(t, exec.Command("dpkg", "--print-architecture")))
	t.Run("ResticFollowsPackages", func(t *testing.T) { checkResticFollowsPackages(t, debs, architecture) })
	t.Run("VersionFloor", func(t *testing.T) { checkPackagesHaveFloor(t, debs, architecture) })
	owners := map[string]string{}
	for _, name := range []string{"controld", "noded", "kubectl", "tripod-kubectl", "tripod-pack"} {
		root := t.TempDir()
		mustRun(t, exec.Command("dpkg-deb", "--extract", filepath.Join(debs, name+"_1_"+architecture+".deb"), root))
		host := os.DirFS(root)
		t.Run(name+"/NoDeadLink", func(t *testing.T) {
			for _, problem := range deadLinks(t, host, "usr/share/doc/"+name) {
				t.Error(problem)
			}
		})
		t.Run(name+"/NoFileOfAnotherPackage", func(t *testing.T) {
			for _, file := range filesIn(t, host, ".") {
				if other, ok := owners[file]; ok {
					t.Errorf("/%s: got it in %s and %s, want it in one package", file, other, name)
				}
				owners[file] = name
			}
		})
		if page, ok := map[string]string{"controld": "man8/controld.8", "noded": "man8/noded.8", "tripod-pack": "man1/tripod-pack.1"}[name]; ok {
			text := mustRun(t, exec.Command("zcat", filepath.Join(root, "usr/share/man", page+".gz")))
			if !strings.HasPrefix(text, "stub\n") || !strings.Contains(text, ".SH EXIT STATUS") {
				t.Errorf("%s: got %q, want the program's output and then the static sections", page, text)
			}
		}
		switch name {
		case "tripod-pack":
			t.Run(name+"/NamedPathsExist", func(t *testing.T) { checkReferencedDocPaths(t, host, "man/tripod-pack.sections") })
		case "controld", "noded":
			t.Run(name+"/NamedPathsExist", func(t *testing.T) { checkReferencedDocPaths(t, host, "deb/"+name+".yaml", "man/"+name+".sections") })
			t.Run(name+"/Complete", func(t *testing.T) { checkManualComplete(t, host, "usr/share/doc/"+name) })
		}
	}
}

// buildPackages runs build-debs on this source tree and returns the directory of the packages.
// Scripts stand in for the binaries and for the build steps that need them, so nothing large is compiled.
func buildPackages(t *testing.T) string {
	t.Helper()
	prerequisite.Programs(t, "dpkg-buildpackage", "dh")
	tree := t.TempDir()
	source, err := filepath.Abs("..")
	must(t, err)
	entries, err := os.ReadDir(source)
	must(t, err)
	for _, entry := range entries {
		if name := entry.Name(); name != "packaging" && name != ".tripod" && name != ".git" {
			must(t, os.Symlink(filepath.Join(source, name), filepath.Join(tree, name)))
		}
	}
	must(t, os.CopyFS(filepath.Join(tree, "packaging"), os.DirFS(".")))
	for _, name := range []string{
		"packaging/signing-key", "packaging/third-party-notices", ".tripod/tripod-archive-keyring.gpg", ".tripod/images/pause.tar",
		".tripod/bin/controld", ".tripod/bin/noded", ".tripod/bin/kubectl", ".tripod/bin/tripod-pack",
	} {
		writeFile(t, filepath.Join(tree, name), "#!/bin/sh\n[ \"$1\" = package-fields ] || echo stub\n")
	}
	writeFile(t, filepath.Join(tree, "packaging/fetch-restic"), "#!/bin/sh\nmkdir \"$1\" && cd \"$1\" && echo '"+stubRestic+"' | tee restic copyright built-using\n")
	debs := filepath.Join(tree, ".tripod/deb")
	mustRun(t, exec.Command(filepath.Join(tree, "packaging/build-debs"), "1", filepath.Join(tree, ".tripod/bin"), debs))
	return debs
}

func mustRun(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: got %v, want success:\n%s", cmd, err, out)
	}
	return string(out)
}

func filesIn(t *testing.T, fsys fs.FS, dir string) []string {
	t.Helper()
	var files []string
	err := fs.WalkDir(fsys, dir, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files = append(files, name)
		}
		return err
	})
	must(t, err)
	return files
}

func mustRead(t *testing.T, fsys fs.FS, name string) []byte {
	t.Helper()
	content, err := fs.ReadFile(fsys, name)
	if err != nil {
		t.Fatalf("got %v, want the file %s", err, name)
	}
	return content
}

// checkReferencedDocPaths checks the paths below /usr/share/doc that the given files of this directory name.
func checkReferencedDocPaths(t *testing.T, host fs.FS, files ...string) {
	for _, file := range files {
		text := strings.ReplaceAll(string(mustRead(t, os.DirFS("."), file)), `\-`, "-")
		paths := documentationPath.FindAllString(text, -1)
		if len(paths) == 0 {
			t.Errorf("%s: got no path below /usr/share/doc, want the location of the manual", file)
		}
		for _, named := range paths {
			if _, err := fs.Stat(host, named[1:]); err != nil {
				t.Errorf("%s names %s: got %v, want it installed", file, named, err)
			}
		}
	}
}

// checkManualComplete checks that dir has every file of the manual unchanged, and every page as HTML too.
func checkManualComplete(t *testing.T, host fs.FS, dir string) {
	source := os.DirFS("..")
	for _, root := range []string{"README.md", "CHANGELOG.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "docs", "examples"} {
		for _, name := range filesIn(t, source, root) {
			if got, want := mustRead(t, host, path.Join(dir, name)), mustRead(t, source, name); !bytes.Equal(got, want) {
				t.Errorf("%s: got %d bytes that differ from the source, want the source's %d bytes", name, len(got), len(want))
			}
			if page, ok := strings.CutSuffix(name, ".md"); name == "docs/README.md" {
				mustRead(t, host, path.Join(dir, "html/index.html"))
			} else if ok {
				mustRead(t, host, path.Join(dir, "html", page+".html"))
			}
		}
	}
}
