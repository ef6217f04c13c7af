package destination

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
)

func TestS3Client_RefusesAnAWSCredentialsFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	for _, content := range []string{"[default]\naws_access_key_id = private\naws_secret_access_key = private\n", "AWS_ACCESS_KEY_ID=private\n"} {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := newS3Client(snapshotapi.S3Config{Endpoint: "http://127.0.0.1", AccessKeyFile: file, SecretKeyFile: file}, "backupS3", &http.Transport{})
		if err == nil || !strings.HasPrefix(err.Error(), "backupS3.accessKeyFile ") || strings.Contains(err.Error(), "private") {
			t.Errorf("got %v, want an error that names the setting and not the key", err)
		}
	}
}

func TestReadKey_NamesTheSettingAndNotThePath(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{"empty": "\n", "lines": "a\nb\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"missing", "empty", "lines"} {
		_, err := readKey("backupS3.secretKeyFile", filepath.Join(dir, name))
		if err == nil || !strings.HasPrefix(err.Error(), "backupS3.secretKeyFile ") || strings.Contains(err.Error(), dir) {
			t.Errorf("%s: got %v, want an error with the setting and without the path", name, err)
		}
	}
}
