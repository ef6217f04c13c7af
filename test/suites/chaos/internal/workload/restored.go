package workload

import (
	"context"
	"errors"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// RestoredName is the name of the PVC that receives a ledger volume's backup, and of the pod that reads it.
const RestoredName = "restored"

// RestoredVolume returns the name of the restored PVC's PersistentVolume. It is empty until the data is complete.
func RestoredVolume(ctx context.Context, d *driver.Driver) (string, error) {
	claim, err := d.API.CoreV1().PersistentVolumeClaims(driver.Namespace).Get(ctx, RestoredName, metav1.GetOptions{})
	if err != nil {
		return "", err
	}
	return claim.Spec.VolumeName, nil
}

// ReadRestoredVolume returns the records in the restored PVC, whose volume is on the given host.
func ReadRestoredVolume(ctx context.Context, d *driver.Driver, host int) (records []history.VolumeRecord, err error) {
	err = driver.Retry(ctx, func(ctx context.Context) error {
		// The pod is applied in every attempt, because a drain may remove it.
		if err := d.Apply(ctx, strings.ReplaceAll(Manifest(d, RestoredName), "NODE_NAME", d.Host(host))); err != nil {
			return err
		}
		text, err := d.Kubectl(ctx, "exec", RestoredName, "--", "sh", "-c", "cat /data/records; echo end")
		if err == nil && !strings.HasSuffix(text, "end\n") {
			return errors.New("the restored volume was not read to its end")
		}
		records = ParseVolumeRecords(text)
		return err
	})
	return records, err
}

// DeleteRestoredVolume deletes the restored PVC and its pod, and waits until the PersistentVolume is gone.
func DeleteRestoredVolume(ctx context.Context, d *driver.Driver, recorder *history.Recorder) error {
	var volume string
	if err := driver.Retry(ctx, func(ctx context.Context) (err error) {
		volume, err = RestoredVolume(ctx, d)
		return err
	}); err != nil {
		return err
	}
	recordClaimDeletion(recorder, RestoredName, volume)
	for _, collection := range []string{"/pods/", "/persistentvolumeclaims/"} {
		if err := d.RetryDelete(ctx, driver.CorePath+collection+RestoredName); err != nil {
			return err
		}
	}
	return AwaitVolumeDeletion(ctx, d, volume)
}
