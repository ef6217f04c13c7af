package apiserver_test

import (
	"context"
	"os"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// The test decrypts a stored Secret with the right key, a wrong key and an invalid configuration.
func TestDecrypter_ReadsStoredSecret(t *testing.T) {
	c, ctx := start(t), testContext(t)
	if err := c.outside.writeEncryption("aescbc", "key1"); err != nil {
		t.Fatal(err)
	}
	poll.UntilNoError(t, within, "the keys are in force", func() error { return c.server.Encryption().Problem })
	secrets := c.admin(t).CoreV1().Secrets("default")
	if _, err := secrets.Create(ctx, secret("sealed", "x"), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = secrets.Delete(context.Background(), "sealed", metav1.DeleteOptions{}) }) // the tests share one server
	const key = "/registry/secrets/default/sealed"
	config, err := os.ReadFile(c.outside.path("encryption.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	decrypt := func(config string) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		read, err := apiserver.Decrypter(ctx, []byte(config))
		if err != nil {
			return err
		}
		return read(ctx, key, c.stored(t, key))
	}
	if err := decrypt(string(config)); err != nil {
		t.Errorf("with its own keys: %v", err)
	}
	if err := decrypt(strings.ReplaceAll(string(config), "key1", "key2")); err == nil || !strings.Contains(err.Error(), "no matching key") {
		t.Errorf("with another key: got %v, want an error that no key matches", err)
	}
	if err := decrypt("secrets: of mine"); err == nil || strings.Contains(err.Error(), "of mine") {
		t.Errorf("invalid configuration: got %v, want an error that does not quote it", err)
	}
}
