package workload

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

const writtenObjectNamePrefix = "write-"

// Write creates numbered ConfigMaps through every peer until ctx ends, and records those that were acknowledged. A
// peer in a minority keeps getting requests, because partitions between the hosts do not cut off clients.
func Write(ctx context.Context, d *driver.Driver, recorder *history.Recorder) {
	var counter atomic.Int64
	var writers sync.WaitGroup
	for _, api := range d.PeerAPI {
		writers.Go(func() {
			driver.Every(ctx, time.Second, func(ctx context.Context) {
				number, began := int(counter.Add(1)), time.Now()
				object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: writtenObjectNamePrefix + strconv.Itoa(number), Labels: map[string]string{"app": "writer"}}}
				if _, err := api.CoreV1().ConfigMaps(driver.Namespace).Create(ctx, object, metav1.CreateOptions{}); err == nil {
					write := history.AcknowledgedWrite{Interval: history.Since(began), SequenceNumber: number}
					recorder.WithHistory(func(h *history.History) { h.Writes = append(h.Writes, write) })
				}
			})
		})
	}
	writers.Wait()
}

// AuditWrites records which numbered ConfigMaps a peer lists.
func AuditWrites(ctx context.Context, d *driver.Driver, recorder *history.Recorder, peer int) error {
	began := time.Now()
	list, err := d.PeerAPI[peer-1].CoreV1().ConfigMaps(driver.Namespace).List(ctx, metav1.ListOptions{LabelSelector: "app=writer"})
	if err != nil {
		return err
	}
	audit := history.WriteAudit{Interval: history.Since(began)}
	for _, item := range list.Items {
		number, err := strconv.Atoi(strings.TrimPrefix(item.Name, writtenObjectNamePrefix))
		if err != nil {
			return fmt.Errorf("unexpected ConfigMap %s: %w", item.Name, err)
		}
		audit.FoundSequenceNumbers = append(audit.FoundSequenceNumbers, number)
	}
	recorder.WithHistory(func(h *history.History) { h.WriteAudits = append(h.WriteAudits, audit) })
	return nil
}
