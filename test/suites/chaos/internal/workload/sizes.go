package workload

import (
	"context"
	"fmt"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// MeasureVolumes records the requested and the actual size of every ledger volume.
func MeasureVolumes(ctx context.Context, d *driver.Driver, recorder *history.Recorder) error {
	for ordinal := range d.Hosts() {
		pod := fmt.Sprintf("ledger-%d", ordinal)
		claim, err := d.API.CoreV1().PersistentVolumeClaims(driver.Namespace).Get(ctx, "data-"+pod, metav1.GetOptions{})
		if err != nil {
			return err
		}
		out, err := d.Kubectl(ctx, "exec", pod, "--", "stat", "-f", "-c", "%b %S", "/data")
		if err != nil {
			return err
		}
		var blocks, blockSize int64
		if _, err := fmt.Sscan(out, &blocks, &blockSize); err != nil {
			return fmt.Errorf("the size of the volume of %s, %q: %w", pod, out, err)
		}
		size := history.VolumeSize{At: time.Now(), RequestedKiB: claim.Spec.Resources.Requests.Storage().Value() / 1024, FileSystemKiB: blocks * blockSize / 1024}
		recorder.WithHistory(func(h *history.History) { h.VolumeSizesByPod[pod] = append(h.VolumeSizesByPod[pod], size) })
	}
	return nil
}
