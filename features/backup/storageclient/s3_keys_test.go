package storageclient

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestS3Client_RefusesAnAWSCredentialsFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	for _, content := range []string{"[default]\naws_access_key_id = private\naws_secret_access_key = private\n", "AWS_ACCESS_KEY_ID=private\n"} {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := S3{Endpoint: "http://127.0.0.1", AccessKeyFile: file, SecretKeyFile: file}.Client("backupS3")
		if err == nil || !strings.HasPrefix(err.Error(), "backupS3.accessKeyFile: ") || strings.Contains(err.Error(), "private") {
			t.Errorf("got %v, want an error that names the setting and not the key", err)
		}
	}
}
