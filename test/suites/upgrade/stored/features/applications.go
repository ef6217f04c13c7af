package main

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/features/applications"
)

// writeApplications has a peer record a manifest file, and leaves the Secrets as JSON. The migration of applied objects
// is tested in package applications.
func writeApplications(ctx context.Context, dir string) error {
	const manifest = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: prices, namespace: default}\ndata: {tea: \"3\"}\n"
	if err := os.WriteFile(filepath.Join(dir, "shop.yaml"), []byte(manifest), 0o644); err != nil {
		return err
	}
	api := fake.NewClientset().CoreV1()
	teller := &applications.ManifestWatcher{Dir: dir, ID: "1", API: api, Log: slog.New(slog.DiscardHandler),
		Peers: func() map[string]string { return map[string]string{"1": "first"} }}
	if err := teller.SyncAll(ctx); err != nil {
		return err
	}
	secrets, err := api.Secrets(metav1.NamespaceSystem).List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	text, err := json.Marshal(secrets)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "secrets"), text, 0o600)
}

func describeApplications(ctx context.Context, dir string, w io.Writer) error {
	text, err := os.ReadFile(filepath.Join(dir, "secrets"))
	if err != nil {
		return err
	}
	var secrets corev1.SecretList
	if err := json.Unmarshal(text, &secrets); err != nil {
		return err
	}
	records, err := applications.List(ctx, fake.NewClientset(&secrets).CoreV1())
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(records)) {
		r := records[name]
		manifests, err := r.Manifests()
		if err != nil {
			return err
		}
		printLine(w, "application %s: stamp %s, peers %v, manifests %q", r.Name, r.Stamp, r.Holders, manifests)
	}
	return nil
}
