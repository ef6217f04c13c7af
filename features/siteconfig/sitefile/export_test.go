package sitefile

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func TestProperty_SiteFromAnExportHasTheSameExport(t *testing.T) {
	generator := sites(t)
	property.Check(t, 15, func(rt *rapid.T) {
		site, dir := generator.Draw(rt, "site"), t.TempDir()
		first := site.export(rt)
		if err := first.WriteDir(dir, false); err != nil {
			rt.Fatal(err)
		}
		in, err := Read(filepath.Join(dir, ExportName), nil)
		if err != nil {
			rt.Fatal(err)
		}
		desired, err := in.ParseForNewSite("")
		if err != nil {
			rt.Fatalf("got %v, want a valid file:\n%s", err, in.Text)
		}
		if len(desired.Settings) != len(settingKeys()) {
			rt.Fatalf("got %d settings, want all %d", len(desired.Settings), len(settingKeys()))
		}
		second := generatedSite{settings: siteconfig.Settings{}.With(desired.Settings), sections: desired.Sections}.export(rt)
		if mustJSON(rt, first) != mustJSON(rt, second) {
			rt.Fatalf("got\n%s\n%q\nwant\n%s\n%q", second.Text, second.Files, first.Text, first.Files)
		}
		checkSecretsArePrivate(rt, dir)
	})
}

func checkSecretsArePrivate(t *rapid.T, dir string) {
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		content, _ := os.ReadFile(filepath.Join(dir, name)) // A directory has none.
		isPrivate := strings.HasPrefix(name, "secrets")
		if err == nil && (isPrivate && info.Mode().Perm()&0o077 != 0 || !isPrivate && bytes.Contains(content, []byte(secret))) {
			t.Errorf("%s: got %v and %q, want secrets only in secrets/, for the owner alone", name, info.Mode(), content)
		}
		if ignored, _ := os.ReadFile(filepath.Join(dir, "secrets/.gitignore")); isPrivate && string(ignored) != "*\n" {
			t.Errorf("got the .gitignore %q, want one that ignores all", ignored)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestProperty_ExportHasNoDriftWithoutItsFiles(t *testing.T) {
	generator, empty := sites(t), t.TempDir()
	property.Check(t, 100, func(t *rapid.T) {
		site := generator.Draw(t, "site")
		exported := site.export(t)
		desired, err := Input{Name: "site.yaml", Dir: empty, Text: exported.Text}.Parse("", site.settings)
		if err != nil {
			t.Fatalf("got %v, want a valid file:\n%s", err, exported.Text)
		}
		report := desired.compareSettings(siteconfig.Site{Settings: site.settings})
		if report.Drift() || len(report.Notes) > 0 != (len(exported.Files) > 0) {
			t.Fatalf("got %+v, want no drift, and a note only about missing files", report)
		}
	})
}

func TestExport_FailsWhileThePeersDisagree(t *testing.T) {
	site := siteconfig.Site{Disagreements: []siteconfig.Disagreement{{Key: "backupKeep", Values: map[string]string{"b": "14", "a": "7"}}}}
	if _, err := render(site, sections.Sections{}); err == nil || !strings.Contains(err.Error(), "backupKeep: 7 on a, 14 on b") {
		t.Errorf("got %v, want both values", err)
	}
}

func TestWriteDir_ProtectsAKeyInAnOrdinaryFile(t *testing.T) {
	dir := t.TempDir()
	if err := (Exported{Files: map[string][]byte{"files/scheduler.yaml": []byte("keyData: " + secret), "files/ca": nil}}).WriteDir(dir, false); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(filepath.Join(dir, "files/scheduler.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	if ignored, err := os.ReadFile(filepath.Join(dir, "files/.gitignore")); string(ignored) != "/scheduler.yaml\n" || info.Mode() != 0o600 {
		t.Errorf("got %v, the .gitignore %q and %v, want a private file that git ignores", info.Mode(), ignored, err)
	}
}

func TestWriteDir_KeepsWhatIsInTheWay(t *testing.T) {
	exported := Exported{Text: []byte("format: 1\n"), Files: map[string][]byte{"secrets/key": []byte(secret), "files/m/": nil, "files/m/a.yaml": []byte("a")}}
	for name, c := range map[string]struct {
		file, link string
		overwrite  bool
		want       string
	}{
		"an edited file":        {file: "site.yaml", want: "--overwrite"},
		"overwritten":           {file: "site.yaml", overwrite: true},
		"an unrelated file":     {file: "files/notes"},
		"a further manifest":    {file: "files/m/old.yaml", overwrite: true, want: "not a part of the site"},
		"a file as a directory": {file: "secrets", overwrite: true, want: "another kind of file"},
		"a linked file":         {link: "site.yaml", overwrite: true, want: "is a link"},
		"a linked directory":    {link: "secrets", overwrite: true, want: "is a link"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, elsewhere := t.TempDir(), t.TempDir()
			if c.link == "" {
				writeFiles(t, dir, map[string]string{c.file: "mine"})
			} else if err := os.Symlink(elsewhere, filepath.Join(dir, c.link)); err != nil {
				t.Fatal(err)
			}
			err := exported.WriteDir(dir, c.overwrite)
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Fatalf("got %v, want %q", err, c.want)
			}
			if _, statErr := os.Stat(filepath.Join(dir, "files/m/a.yaml")); (statErr == nil) != (err == nil) {
				t.Errorf("got %v after %v, want everything or nothing to be written", statErr, err)
			}
			if content, _ := os.ReadFile(filepath.Join(dir, c.file)); c.link == "" && (string(content) == "mine") == (c.overwrite && err == nil) {
				t.Errorf("got %q in %s, want it replaced only on request", content, c.file)
			}
			if err == nil {
				if err := exported.WriteDir(dir, false); err != nil {
					t.Errorf("got %v, want an equal export to be repeatable", err)
				}
			}
		})
	}
}
