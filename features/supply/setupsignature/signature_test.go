package setupsignature

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newSignedScript returns the PKI directory of a new cluster and a script that it has signed.
func newSignedScript(t *testing.T) (pki.Dir, string) {
	dir := pki.Dir(t.TempDir())
	bundle, err := pki.NewBundle(time.Now())
	must(t, err)
	must(t, bundle.Write(dir))
	script, err := Sign(dir, "echo configured")
	must(t, err)
	return dir, script
}

func TestVerifyAndRun_RunsOnlyTheClustersScript(t *testing.T) {
	cluster, signed := newSignedScript(t)
	_, foreign := newSignedScript(t)
	code, err := VerifyAndRun(cluster)
	must(t, err)
	for _, verifier := range []string{"gpgv", "sqv"} {
		t.Run(verifier, func(t *testing.T) {
			prerequisite.Programs(t, verifier)
			bin := t.TempDir()
			for _, tool := range []string{"sh", "cat", "sed", "base64", verifier} {
				path, err := exec.LookPath(tool)
				must(t, err)
				must(t, os.Symlink(path, filepath.Join(bin, tool)))
			}
			for name, script := range map[string]string{
				"signed": signed, "another cluster": foreign, "unsigned": "echo configured\n\n",
				"line prepended": "true\n" + signed, "line appended": signed + "true\n", "empty": "",
			} {
				dir := t.TempDir()
				must(t, os.WriteFile(filepath.Join(dir, "setup"), []byte(script), 0o600))
				cmd := exec.CommandContext(t.Context(), "sh", "-euc", code)
				cmd.Env = []string{"PATH=" + bin, "dir=" + dir}
				out, err := cmd.CombinedOutput()
				if want := script == signed; (err == nil) != want || strings.Contains(string(out), "configured") != want {
					t.Errorf("%s: got %v and the output %q, want the script to run: %t", name, err, out, want)
				}
			}
		})
	}
}
