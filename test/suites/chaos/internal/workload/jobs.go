package workload

import (
	"context"
	"fmt"
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// CreateJobs creates a Job that must run once every ten seconds, until ctx ends.
func CreateJobs(ctx context.Context, d *driver.Driver, recorder *history.Recorder) error {
	var job batchv1.Job
	if err := yaml.UnmarshalStrict([]byte(Manifest(d, "job")), &job); err != nil {
		return fmt.Errorf("parse job.yaml: %w", err)
	}
	driver.Every(ctx, 10*time.Second, func(ctx context.Context) {
		// Accidents make requests fail. The invariant workloads-ran notices if all of them do.
		began := time.Now()
		if created, err := d.API.BatchV1().Jobs(driver.Namespace).Create(ctx, &job, metav1.CreateOptions{}); err == nil {
			recorder.WithHistory(func(h *history.History) { h.JobRequestTimeByUID[string(created.UID)] = began })
		}
	})
	return nil
}

// DeleteSuspendedJobs deletes the Jobs that a restore has suspended because they may have run since the snapshot.
func DeleteSuspendedJobs(ctx context.Context, d *driver.Driver) error {
	options := metav1.DeleteOptions{PropagationPolicy: new(metav1.DeletePropagationBackground)}
	return driver.Retry(ctx, func(ctx context.Context) error {
		return d.API.BatchV1().Jobs(driver.Namespace).DeleteCollection(ctx, options, metav1.ListOptions{LabelSelector: "tripod.dev/suspended-by-restore"})
	})
}

// jobsFinished returns an error unless every Job has completed or failed. An accident may make one fail.
func jobsFinished(ctx context.Context, d *driver.Driver) error {
	jobs, err := d.API.BatchV1().Jobs(driver.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, job := range jobs.Items {
		if !slices.ContainsFunc(job.Status.Conditions, func(c batchv1.JobCondition) bool {
			return c.Type == batchv1.JobComplete || c.Type == batchv1.JobFailed
		}) {
			return fmt.Errorf("job %s has not finished, and has %d active pods", job.Name, job.Status.Active)
		}
	}
	return nil
}
