package config

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	kubelet "k8s.io/kubelet/config/v1beta1"
)

func TestParse_RefusesInvalidKubeletKeys(t *testing.T) {
	for text, want := range map[string]string{
		`defaultPodSysctls: {vm.swappiness: 1}`:                             `defaultPodSysctls: "vm.swappiness" is not namespaced`,
		`defaultPodSysctls: {"net.*": 1}`:                                   `is not a sysctl name`,
		`defaultPodSysctls: {net.core.somaxconn: ""}`:                       `has no value`,
		`defaultPodSysctls: {net.core.somaxconn: 1, net/core/somaxconn: 2}`: `is given twice`,
		`imageGCHighThresholdPercent: 101`:                                  `imageGCHighThresholdPercent: 101`,
		`imageGCHighThresholdPercent: 80`:                                   `imageGCLowThresholdPercent: 80 is not below`,
		`imageGCLowThresholdPercent: -1`:                                    `imageGCLowThresholdPercent: -1`,
		`imageMaximumGCAge: 7d`:                                             `imageMaximumGCAge: "7d"`,
		`imageMaximumGCAge: -1h`:                                            `imageMaximumGCAge: "-1h"`,
		`crashLoopBackOff: {maxContainerRestartPeriod: 0s}`:                 `crashLoopBackOff.maxContainerRestartPeriod: "0s"`,
		`crashLoopBackOff: {maxContainerRestartPeriod: 301s}`:               `crashLoopBackOff.maxContainerRestartPeriod: "301s"`,
		`crashLoopBackOff: {maxContainerRestartPeriod: 30}`:                 `crashLoopBackOff.maxContainerRestartPeriod: "30"`,
		`cpuCFSQuotaPeriod: 0s`:                                             `cpuCFSQuotaPeriod: "0s"`,
		`cpuCFSQuotaPeriod: 2s`:                                             `cpuCFSQuotaPeriod: "2s"`,
		`cpuCFSQuotaPeriod: 1500us`:                                         `cpuCFSQuotaPeriod: "1500us"`,
		`{enableSystemLogQuery: true, enableSystemLogHandler: false}`:       `enableSystemLogQuery: it has no effect`,
	} {
		_, err := Parse([]byte(text))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}

func TestConfigz_KubeletKeysKeepTheirValues(t *testing.T) {
	for _, c := range []struct {
		text  string
		value func(kubelet.KubeletConfiguration) string
		want  string
	}{
		{`defaultPodSysctls: {kernel.shmmax: 68719476736}`, func(k kubelet.KubeletConfiguration) string { return fmt.Sprint(k.DefaultPodSysctls) }, "map[kernel.shmmax:68719476736]"},
		{`imageMaximumGCAge: 168h`, func(k kubelet.KubeletConfiguration) string {
			return fmt.Sprint(k.ImageMaximumGCAge.Duration, *k.ImageGCHighThresholdPercent, *k.ImageGCLowThresholdPercent)
		}, "168h0m0s 85 80"},
		{`crashLoopBackOff: {maxContainerRestartPeriod: 30s}`, func(k kubelet.KubeletConfiguration) string {
			return fmt.Sprint(k.CrashLoopBackOff.MaxContainerRestartPeriod.Duration)
		}, "30s"},
		{`{cpuCFSQuota: false, cpuCFSQuotaPeriod: 10ms}`, func(k kubelet.KubeletConfiguration) string {
			return fmt.Sprint(*k.CPUCFSQuota, k.CPUCFSQuotaPeriod.Duration)
		}, "false 10ms"},
		{`enableSystemLogQuery: true`, func(k kubelet.KubeletConfiguration) string { return fmt.Sprint(*k.EnableSystemLogQuery) }, "true"},
	} {
		parsed, err := Parse([]byte(c.text))
		if err != nil {
			t.Fatal(err)
		}
		served, err := json.Marshal(parsed.Configz("systemd", "/var/log/pods"))
		if err != nil {
			t.Fatal(err)
		}
		var decoded kubelet.KubeletConfiguration
		if err := json.Unmarshal(served, &decoded); err != nil {
			t.Fatal(err)
		}
		if got := c.value(decoded); got != c.want {
			t.Errorf("%s: got %s, want %s", c.text, got, c.want)
		}
	}
}
