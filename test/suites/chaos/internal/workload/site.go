// Package workload runs the small site of a chaos run: the objects in manifests/, a stream of Jobs, and API writers.
// It also reads back what the pods have written.
package workload

import (
	"context"
	"embed"
	"fmt"
	"strconv"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
)

// ApplicationNamespace holds the packaged application and the objects of the manifest file.
const ApplicationNamespace = "chaos-shop"

// HighPriorityPodPath is the API path of the pod in manifests/urgent.yaml.
const HighPriorityPodPath = driver.CorePath + "/pods/urgent"

// ResidentPort is the node port in manifests/resident.yaml.
const ResidentPort = "30010"

// logDir is the directory on each host to which the pods log.
const logDir = "/var/lib/chaos"

//go:embed manifests
var manifests embed.FS

//go:embed manifests/append-records.sh
var appendRecordsScript string

// Manifest returns the named files of manifests/ as one stream, with their placeholders filled in.
func Manifest(d *driver.Driver, names ...string) string {
	var documents []string
	for _, name := range names {
		content, err := manifests.ReadFile("manifests/" + name + ".yaml")
		if err != nil {
			panic(err) // The names are constants of this program.
		}
		documents = append(documents, string(content))
	}
	class := "local"
	if d.Ceph {
		class = "shared"
	}
	return strings.NewReplacer("STORAGE_CLASS", class, "HOST_COUNT", strconv.Itoa(d.Hosts()), "LOG_DIR", logDir, "APPEND_RECORDS", strconv.Quote(appendRecordsScript),
		"RESIDENT_PORT", ResidentPort, "SECOND_NET", driver.SecondNet, "SINGLETON_SERVER", d.SwitchAddress(singletonPort)).
		Replace(strings.Join(documents, "---\n"))
}

// Deploy brings the site to its initial specification and waits until it is ready. It also undoes what a restore has
// brought back of a step that was active during the snapshot.
func Deploy(ctx context.Context, d *driver.Driver) error {
	if err := UncordonAll(ctx, d); err != nil {
		return err
	}
	if err := d.RetryDelete(ctx, HighPriorityPodPath); err != nil {
		return err
	}
	// The Services come first, because the client pods find them in their environment.
	if err := d.RetryApply(ctx, Manifest(d, "network", "ledger", "archive", "singleton", "web", "filler", "client", "resident")); err != nil {
		return err
	}
	return driver.Retry(ctx, func(ctx context.Context) error { return checkWorkloadsReady(ctx, d) })
}

// UncordonAll makes every node schedulable.
func UncordonAll(ctx context.Context, d *driver.Driver) error {
	for _, host := range d.AllHosts() {
		if err := d.Uncordon(ctx, host); err != nil {
			return err
		}
	}
	return nil
}

// checkWorkloadsReady returns an error unless every controller of the site has exactly its replicas, all ready and up to date,
// and every Job has finished.
func checkWorkloadsReady(ctx context.Context, d *driver.Driver) error {
	apps := d.API.AppsV1()
	deployments, err := apps.Deployments("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, deployment := range deployments.Items {
		if s, want := deployment.Status, *deployment.Spec.Replicas; s.ObservedGeneration != deployment.Generation || s.Replicas != want || s.UpdatedReplicas != want || s.ReadyReplicas != want {
			return fmt.Errorf("deployment %s has %d pods, %d updated and %d ready, want %d", deployment.Name, s.Replicas, s.UpdatedReplicas, s.ReadyReplicas, want)
		}
	}
	sets, err := apps.StatefulSets("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, set := range sets.Items {
		if s, want := set.Status, *set.Spec.Replicas; s.ObservedGeneration != set.Generation || s.UpdatedReplicas != want || s.ReadyReplicas != want {
			return fmt.Errorf("statefulset %s has %d updated and %d ready pods, want %d", set.Name, s.UpdatedReplicas, s.ReadyReplicas, want)
		}
	}
	for _, name := range []string{"client", "resident"} {
		set, err := apps.DaemonSets(driver.Namespace).Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if got := int(set.Status.NumberReady); got != d.Hosts() {
			return fmt.Errorf("daemonset %s has %d ready pods, want %d", name, got, d.Hosts())
		}
	}
	return jobsFinished(ctx, d)
}

// Reset removes the site, the deleted volumes and the logs of an earlier run on the same fleet.
func Reset(ctx context.Context, d *driver.Driver) error {
	if err := Remove(ctx, d); err != nil {
		return err
	}
	if _, err := d.RetryOnPeers(ctx, "controld volume erase --all --yes"); err != nil {
		return err
	}
	for _, host := range d.AllHosts() {
		if err := d.Shell(ctx, host, "rm -f "+logDir+"/workloads"); err != nil {
			return err
		}
	}
	return nil
}

// Remove deletes the site's namespaces, and waits until they and their PersistentVolumes are gone.
func Remove(ctx context.Context, d *driver.Driver) error {
	namespaces := []string{driver.Namespace, ArchiveNamespace}
	for _, name := range namespaces {
		if err := d.RetryDelete(ctx, "/api/v1/namespaces/"+name); err != nil {
			return err
		}
	}
	return driver.Retry(ctx, func(ctx context.Context) error {
		for _, name := range namespaces {
			namespace, err := d.API.CoreV1().Namespaces().Get(ctx, name, metav1.GetOptions{})
			if err == nil {
				return fmt.Errorf("namespace %s still exists: %v", namespace.Name, namespace.Status.Conditions)
			}
			if !apierrors.IsNotFound(err) {
				return err
			}
		}
		volumes, err := d.API.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
		if err == nil && len(volumes.Items) > 0 {
			err = fmt.Errorf("%d PersistentVolumes still exist, such as %s", len(volumes.Items), volumes.Items[0].Name)
		}
		return err
	})
}
