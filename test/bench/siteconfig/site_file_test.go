//go:build system

package siteconfig

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

// siteKeys returns the keys of controld.yaml for a site with five named files. They name no server, so that no failing
// connection adds to the load.
func siteKeys(t *testing.T) map[string]any {
	dir := t.TempDir()
	write := func(name, content string) string {
		path := filepath.Join(dir, name)
		must(t, os.WriteFile(path, []byte(content), 0o600))
		return path
	}
	var policy strings.Builder
	policy.WriteString("apiVersion: audit.k8s.io/v1\nkind: Policy\nomitStages: [RequestReceived]\nrules:\n")
	for i := range 200 {
		fmt.Fprintf(&policy, "- level: Request\n  namespaces: [team-%d]\n  verbs: [create, update, patch, delete]\n  resources: [{group: apps}]\n", i)
	}
	podSecurity := write("pod-security.yaml", `apiVersion: pod-security.admission.config.k8s.io/v1
kind: PodSecurityConfiguration
defaults: {enforce: baseline}
exemptions: {namespaces: [kube-system]}`)
	return map[string]any{
		"auditPolicy": write("audit.yaml", policy.String()),
		"authenticationConfig": write("authentication.yaml", `apiVersion: apiserver.config.k8s.io/v1
kind: AuthenticationConfiguration
anonymous: {enabled: true, conditions: [{path: /livez}, {path: /readyz}, {path: /healthz}]}`),
		"admissionConfig": write("admission.yaml", `apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins: [{name: PodSecurity, path: "`+podSecurity+`"}]`),
		"schedulerConfig": write("scheduler.yaml", `apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
profiles: [{schedulerName: default-scheduler}, {schedulerName: second}]`),
		"backupDirectory": map[string]string{"peer": "ours-1", "path": t.TempDir()},
		"backupInterval":  "0s",
		"snapshotKeep":    48,
	}
}

// siteFile is an exported site file. Each change gives a key a value that it has not had before.
type siteFile struct {
	path                  string
	document              map[string]any
	changes, levelChanges int
}

func readSiteFile(t *testing.T, path string) *siteFile {
	text, err := os.ReadFile(path)
	must(t, err)
	file := &siteFile{path: path}
	must(t, yaml.Unmarshal(text, &file.document))
	return file
}

func (f *siteFile) set(t *testing.T, key string, value any) {
	f.document[key] = value
	f.changes++
	text, err := yaml.Marshal(f.document)
	must(t, err)
	must(t, os.WriteFile(f.path, text, 0o600))
}

func (f *siteFile) changeBackupKeep(t *testing.T) { f.set(t, "backupKeep", 10+f.changes) }

func (f *siteFile) changeLogLevel(t *testing.T) {
	f.levelChanges++
	var overrides []map[string]any
	for rack := range 10 {
		overrides = append(overrides, map[string]any{
			"labels":   map[string]string{"rack": fmt.Sprint("rack-", rack)},
			"settings": map[string]any{"systemReserved": map[string]string{"cpu": "500m", "memory": "1Gi"}},
		})
	}
	f.set(t, "nodes", map[string]any{"settings": map[string]string{"logLevel": []string{"info", "warn"}[f.levelChanges%2]}, "overrides": overrides})
}
