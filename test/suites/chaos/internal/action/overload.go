package action

import (
	"context"
	"fmt"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

// starvedCPUPercent is less than a peer needs for the site's requests.
const starvedCPUPercent = 2

func (r *Runner) starvePeers(ctx context.Context, _ schedule.Step) error {
	for peer := 1; peer <= r.driver.Peers; peer++ {
		if err := r.driver.Throttle(ctx, peer, starvedCPUPercent); err != nil {
			return err
		}
	}
	return nil
}

func (r *Runner) unthrottlePeers(ctx context.Context, _ schedule.Step) error {
	for peer := 1; peer <= r.driver.Peers; peer++ {
		if err := r.driver.Unthrottle(ctx, peer); err != nil {
			return err
		}
	}
	return nil
}

// slowDisk lets the kernel pass 20 kB per second from controld to its disk, so that a log append takes about a second.
func (r *Runner) slowDisk(ctx context.Context, step schedule.Step) error {
	return r.limitDiskWrites(ctx, step.Host, 20_000)
}

// unthrottleDisk raises the limit, because systemd leaves a limit in the kernel when its property is cleared.
func (r *Runner) unthrottleDisk(ctx context.Context, step schedule.Step) error {
	return r.limitDiskWrites(ctx, step.Host, 100_000_000_000)
}

// limitDiskWrites fails unless the limit has reached the cgroup, of version 1 or 2.
func (r *Runner) limitDiskWrites(ctx context.Context, host int, bytesPerSecond int64) error {
	return r.driver.RetryShell(ctx, host, fmt.Sprintf(`systemctl set-property --runtime controld "IOWriteBandwidthMax=$(findmnt -no SOURCE %[1]s) %[2]d"
cd /sys/fs/cgroup
grep -qsw %[2]d blkio/system.slice/controld.service/blkio.throttle.write_bps_device system.slice/controld.service/io.max`, driver.StateDir, bytesPerSecond))
}

// WebhookPort is a port of the switch on which the chaos command listens, but never answers.
const WebhookPort = 8444

// addHangingWebhook sends every write to WebhookPort, with the step's argument as the failure policy.
func (r *Runner) addHangingWebhook(ctx context.Context, step schedule.Step) error {
	return r.driver.RetryApply(ctx, fmt.Sprintf(`apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: hanging}
webhooks:
- name: hanging.chaos.test
  clientConfig: {url: "https://%s/"}
  rules: [{apiGroups: ["*"], apiVersions: ["*"], resources: ["*/*"], operations: ["*"]}]
  failurePolicy: %s
  timeoutSeconds: 8
  sideEffects: None
  admissionReviewVersions: [v1]
`, r.driver.SwitchAddress(WebhookPort), step.Argument))
}

func (r *Runner) removeHangingWebhook(ctx context.Context, _ schedule.Step) error {
	return r.driver.RetryDelete(ctx, "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations/hanging")
}
