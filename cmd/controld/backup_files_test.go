package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// fileDaemon calls during, sends body, and ends the stream with failure unless that is empty.
func fileDaemon(body, failure string, during func()) *fakeDaemon {
	return &fakeDaemon{handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		during()
		w.Header().Set("Trailer", sitebackup.ErrorTrailer)
		fmt.Fprint(w, body)
		w.Header().Set(sitebackup.ErrorTrailer, failure)
	})}
}

func TestBackupGet_WritesOnlyItsTarget(t *testing.T) {
	writeOld := func(dir string) error { return os.WriteFile(filepath.Join(dir, "report"), []byte("old"), 0o644) }
	link := func(dir string) error { return os.Symlink("elsewhere", filepath.Join(dir, "report")) }
	nothing := func(string) error { return nil }
	for name, c := range map[string]struct {
		arguments, failure string
		before, during     func(dir string) error
		wantError, want    string
	}{
		"a new file":              {arguments: "a/report", before: nothing, during: nothing, want: "report -rw------- new"},
		"a path that climbs":      {arguments: "../../report", before: nothing, during: nothing, want: "report -rw------- new"},
		"the root":                {arguments: "a/..", before: nothing, during: nothing, wantError: "name a file"},
		"an existing file":        {arguments: "report", before: writeOld, during: nothing, wantError: "--overwrite", want: "report -rw-r--r-- old"},
		"a file that appears":     {arguments: "report", before: nothing, during: writeOld, wantError: "file exists", want: "report -rw-r--r-- old"},
		"an overwrite":            {arguments: "report --overwrite", before: writeOld, during: nothing, want: "report -rw------- new"},
		"an overwrite that fails": {arguments: "report --overwrite", failure: "damaged", before: writeOld, during: nothing, wantError: "damaged", want: "report -rw-r--r-- old"},
		"a failure":               {arguments: "report", failure: "damaged", before: nothing, during: nothing, wantError: "damaged"},
		"a link":                  {arguments: "report --overwrite", before: link, during: nothing, wantError: "not a regular file", want: "report Lrwxrwxrwx "},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			check := func(err error) {
				if err != nil {
					t.Error(err)
				}
			}
			check(c.before(dir))
			result := fileDaemon("new", c.failure, func() { check(c.during(dir)) }).run(t, "backup get latest -n shop --pvc data -o "+dir+" "+c.arguments, "")
			entries, err := os.ReadDir(dir)
			check(err)
			var got string
			for _, entry := range entries {
				info, err := entry.Info()
				check(err)
				content, _ := os.ReadFile(filepath.Join(dir, entry.Name())) // The link leads nowhere.
				got += fmt.Sprint(entry.Name(), " ", info.Mode(), " ", string(content))
			}
			if got != c.want || (result.Err == nil) != (c.wantError == "") || !strings.Contains(fmt.Sprint(result.Err), c.wantError) {
				t.Errorf("got %q and %v, want %q and the error %q", got, result.Err, c.want, c.wantError)
			}
		})
	}
}

func TestBackupLs_QuotesUnusualNamesAndReportsALateError(t *testing.T) {
	line, err := json.Marshal(sitebackup.File{Name: "?", NameBytes: []byte("a\xff\x1b[2J"), Type: "symlink", LinkTarget: "b\n"})
	if err != nil {
		t.Fatal(err)
	}
	const command = "backup ls latest -n shop --pvc data"
	if got, want := fileDaemon(string(line), "", func() {}).run(t, command, ""), `"a\xff\x1b[2J" -> "b\n"`; !strings.Contains(got.Stdout, want) {
		t.Errorf("got %+v, want %s", got, want)
	}
	if got := fileDaemon(string(line), "damaged", func() {}).run(t, command, ""); fmt.Sprint(got.Err) != "damaged" {
		t.Errorf("got %+v, want the error of the stream", got)
	}
}
