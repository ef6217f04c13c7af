package enroll

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	readdresspeer "github.com/tripod-cluster/tripod/features/readdress/peer"
)

func TestCheckKeptFiles_RefusesUntilTheFileIsDeleted(t *testing.T) {
	id := peer.Identity{Name: "cp1", Address: "127.0.0.1"}
	for name, content := range map[string]string{"machine-id": "another-machine\n", readdresspeer.StateFile: "{"} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			file := filepath.Join(dir, name)
			if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := checkKeptFiles(dir, id, "this-machine"); err == nil || !strings.Contains(err.Error(), file) {
				t.Errorf("got %v, want an error that names %s", err, file)
			}
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
			if err := checkKeptFiles(dir, id, "this-machine"); err != nil {
				t.Errorf("got %v without the file, want no error", err)
			}
		})
	}
}
