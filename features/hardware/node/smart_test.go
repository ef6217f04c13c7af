package node

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

const (
	passed = `"smart_status": {"passed": true}`
	failed = `"smart_status": {"passed": false}`
	sda    = " ZX01: the disk /dev/sda (EXAMPLE HD4000, serial number ZX01) "
)

// answer installs a smartctl that prints an object with these fields, and records its arguments.
func (h fakeHost) answer(exitCode int, fields string) {
	h.t.Helper()
	h.install("smartctl", fmt.Sprintf("echo \"$*\" >>\"$0.calls\"\nprintf %%s '{%s}'\nexit %d", fields, exitCode))
}

func (h fakeHost) calls() []string {
	return slices.Collect(strings.Lines(attribute(h.bin, "smartctl.calls")))
}

func ata(name string, value int, raw, whenFailed string, prefailure bool) string {
	return fmt.Sprintf(`, "ata_smart_attributes": {"revision": 16, "table": [{"id": 1, "name": %q, "value": %d, "when_failed": %q,
		"flags": {"value": 50, "prefailure": %t}, "raw": {"value": 4295032833, "string": %q}}]}`, name, value, whenFailed, prefailure, raw)
}

func nvme(fields string) string { return `, "nvme_smart_health_information_log": {` + fields + `}` }

func TestSMART_Findings(t *testing.T) {
	statistics := func(used int) string {
		return fmt.Sprintf(`, "ata_device_statistics": {"pages": [{"number": 7, "table": [{"name": "Percentage Used Endurance Indicator", "value": %d}]}]}`, used)
	}
	for name, c := range map[string]struct {
		exitCode int
		output   string
		want     []string
	}{
		"healthy":                    {output: passed + ata("Current_Pending_Sector", 100, "0", "", false)},
		"old entries in a log":       {exitCode: 64, output: passed},
		"overall failure":            {exitCode: 8, output: failed, want: []string{"disk-health-failed" + sda + "is failing: it does not pass"}},
		"the full model":             {exitCode: 8, output: failed + `, "model_name": "EXAMPLE HD4000-2E\u001b"`, want: []string{"disk-health-failed ZX01: the disk /dev/sda (EXAMPLE HD4000-2E , serial"}},
		"ATA threshold":              {exitCode: 24, output: failed + ata("Reallocated_Sector_Ct", 1, "4000", "now", true), want: []string{"disk-health-failed" + sda + "is failing: Reallocated_Sector_Ct"}},
		"ATA threshold in the past":  {exitCode: 32, output: passed + ata("Spin_Up_Time", 90, "0", "past", true)},
		"ATA threshold of old age":   {exitCode: 32, output: passed + ata("Power_On_Hours", 1, "90000", "now", false)},
		"ATA pending":                {output: passed + ata("Current_Pending_Sector", 100, "8", "", false), want: []string{"disk-errors" + sda + "has errors that it could not correct (pending sectors: 8)"}},
		"ATA uncorrectable":          {output: passed + ata("Uncorrectable_Sector_Ct", 100, "2/900", "", false), want: []string{"disk-errors" + sda + "has errors that it could not correct (uncorrectable sectors: 2)"}},
		"ATA vendor's counter":       {output: passed + ata("Host_Reads_GiB", 100, "5000", "", false)},
		"ATA wear":                   {output: passed + statistics(90), want: []string{"disk-worn" + sda + "has used 90%"}},
		"ATA wear attribute":         {output: passed + ata("Wear_Leveling_Count", 4, "2900", "", true), want: []string{"disk-worn" + sda + "has used 96%"}},
		"ATA attribute is overruled": {output: passed + statistics(89) + ata("Wear_Leveling_Count", 4, "1", "", true)},
		"ATA attribute is unused":    {output: passed + ata("Wear_Leveling_Count", 0, "1", "", true)},
		"NVMe healthy":               {output: passed + nvme(`"critical_warning": 0, "percentage_used": 3, "media_errors": 0`)},
		"NVMe spare":                 {exitCode: 8, output: failed + nvme(`"critical_warning": 9`), want: []string{"disk-health-failed" + sda + "is failing: its spare blocks are running out, it has become read-only"}},
		"NVMe unknown bit":           {exitCode: 8, output: failed + nvme(`"critical_warning": 64`), want: []string{"disk-health-failed"}},
		"NVMe temperature":           {exitCode: 8, output: failed + nvme(`"critical_warning": 2`), want: []string{"disk-temperature"}},
		"NVMe errors and wear":       {output: passed + nvme(`"percentage_used": 120, "media_errors": 36893488147419103232`), want: []string{"disk-errors", "disk-worn"}},
		"SCSI corrected":             {output: passed + `, "scsi_error_counter_log": {"read": {"total_errors_corrected": 9, "gigabytes_processed": "1.5", "total_uncorrected_errors": 0}}`},
		"SCSI uncorrected": {
			output: passed + `, "scsi_pending_defects": {"count": 1}, "scsi_error_counter_log": {"verify": {"total_uncorrected_errors": 3}}`,
			want:   []string{"disk-errors" + sda + "has errors that it could not correct (pending sectors: 1, verify errors: 3)"},
		},
		"SCSI wear": {output: passed + `, "scsi_percentage_used_endurance_indicator": 95`, want: []string{"disk-worn"}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newFakeHost(t)
			h.addDisk("sda", "ata1", "ATA", "ZX01")
			h.answer(c.exitCode, c.output)
			checker := smartChecker{sysfs: h.sysfs}
			wantWarnings(t, checker.check(t.Context(), time.Now()), c.want...)
			for _, state := range checker.states {
				if state.report == nil {
					t.Errorf("got the error %v, want a report", state.err)
				}
			}
		})
	}
}

func TestSMART_QueriesOnlyLocalDisksAndWakesThemOnce(t *testing.T) {
	h := newFakeHost(t)
	h.addDisk("sda", "ata1", "ATA     ", "A")
	h.addDisk("sdb", "port-0:0", "EXAMPLE", "B")
	h.addDisk("sdc", "session3", "LIO-ORG", "C")
	h.addDisk("sdd", "usb2", "BMC", "D")
	h.addDisk("sde", "rport-1:0-0", "SAN", "E")
	h.write(h.addDisk("sdf", "ata2", "ATA", "F"), map[string]string{"device/power/runtime_status": "suspended"})
	h.write(h.addDisk("sdg", "ata3", "ATA", "G"), map[string]string{"size": "0"})
	h.write("class/nvme", map[string]string{"nvme0/transport": "pcie", "nvme1/transport": "tcp"})
	h.answer(0, passed)
	checker, now := smartChecker{sysfs: h.sysfs}, time.Now()
	wantWarnings(t, checker.check(t.Context(), now))
	wantWarnings(t, checker.check(t.Context(), now.Add(smartInterval)))
	const want = `--json --device=sat --nocheck=never --info --health --attributes --log=ssd /dev/sda
--json --device=scsi --nocheck=never --info --health --attributes --log=ssd --log=error /dev/sdb
--json --device=sat --nocheck=never --info --health --attributes --log=ssd /dev/sdf
--json --device=nvme --nocheck=never --info --health --attributes /dev/nvme0
--json --device=sat --nocheck=standby,3 --info --health --attributes --log=ssd /dev/sda
--json --device=scsi --nocheck=standby,3 --info --health --attributes --log=ssd --log=error /dev/sdb
--json --device=nvme --nocheck=standby,3 --info --health --attributes /dev/nvme0`
	if got := strings.Join(h.calls(), ""); got != want {
		t.Errorf("got the calls\n%s\nwant\n%s", got, want)
	}
}

func TestSMART_FollowsADiskOverTime(t *testing.T) {
	h := newFakeHost(t)
	dir := h.addDisk("sda", "ata1", "ATA", "ZX01")
	checker, now := smartChecker{sysfs: h.sysfs}, time.Now()
	after := func(pause time.Duration, calls int, want ...string) {
		t.Helper()
		now = now.Add(pause)
		wantWarnings(t, checker.check(t.Context(), now), want...)
		if got := len(h.calls()); got != calls {
			t.Fatalf("got %d calls of smartctl, want %d", got, calls)
		}
	}
	after(0, 0, "disk-unchecked : a failing disk would go unnoticed, because this host has no smartctl: install it with `apt-get install smartmontools`")
	h.answer(8, failed)
	after(checkInterval, 1, "disk-health-failed")
	after(smartInterval-time.Second, 1, "disk-health-failed")
	h.answer(exitAsleep, "")
	after(time.Second, 2, "disk-health-failed")
	after(smartInterval, 3, "disk-health-failed")

	h.setSerial(dir, "ZX02") // The disk is replaced.
	h.answer(0, passed)
	after(checkInterval, 4)
	h.answer(2, `"smartctl": {"messages": [{"string": "open failed", "severity": "error"}]}`)
	after(smartInterval, 5)
	after(smartRetryInterval, 6, "disk-errors ZX02: the disk /dev/sda (EXAMPLE HD4000, serial number ZX02) no longer answers SMART queries: open failed")
	h.must(os.Remove(filepath.Join(h.sysfs, "block/sda")))
	after(checkInterval, 6, "disk-errors ZX02: the disk /dev/sda (EXAMPLE HD4000, serial number ZX02) has disappeared")
	h.addDisk("sdb", "ata2", "ATA", "ZX03")
	h.answer(0, passed)
	after(checkInterval, 7)
}

// A faulty disk keeps its warning until it is replaced, and a host whose disks are all replaced or back has no warning
// of a disk that has disappeared.
func TestProperty_VanishedDiskWarnsUntilItIsReplaced(t *testing.T) {
	h := newFakeHost(t)
	h.install("smartctl", `case "$*" in *faulty*) echo '{`+failed+`}';; *) echo '{`+passed+`}';; esac`)
	property.Check(t, 15, func(r *rapid.T) {
		h.sysfs = t.TempDir()
		checker, now := smartChecker{sysfs: h.sysfs}, time.Now()
		serials := rapid.SliceOfNDistinct(rapid.StringMatching(`(faulty|good)[0-3]`), 1, 4, rapid.ID).Draw(r, "disks")
		var want []string
		for _, serial := range serials {
			if h.addDisk("sd"+serial, "ata1", "ATA", serial); strings.HasPrefix(serial, "faulty") {
				want = append(want, serial)
			}
		}
		subjects := func(code health.Code) (found []string) {
			for _, w := range checker.check(t.Context(), now) {
				if w.Code == code {
					found = append(found, w.Subject)
				}
			}
			slices.Sort(found)
			return found
		}
		expect := func(code health.Code, want []string) {
			if got := subjects(code); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
				r.Fatalf("got %s for %q, want it for %q", code, got, want)
			}
		}
		expect(health.DiskHealthFailed, want)
		vanished := rapid.Permutation(want).Draw(r, "order")
		for i, serial := range vanished {
			h.must(os.Remove(filepath.Join(h.sysfs, "block/sd"+serial)))
			expect(health.DiskHealthFailed, want)
			expect(health.DiskErrors, vanished[:i+1])
		}
		var returned []string
		for i, serial := range vanished {
			if got := subjects(health.DiskErrors); !slices.Contains(got, serial) {
				r.Fatalf("got warnings for %q before the replacement of %s, want one for it", got, serial)
			}
			if rapid.Bool().Draw(r, "returns") {
				h.addDisk("sdagain"+serial, "ata2", "ATA", serial)
				returned = append(returned, serial)
			} else {
				h.addDisk(fmt.Sprint("sdnew", i), "ata2", "ATA", fmt.Sprint("new", i))
			}
		}
		expect(health.DiskHealthFailed, returned)
		expect(health.DiskErrors, nil)
	})
}

func TestSMART_DiskWithoutDataIsAdvice(t *testing.T) {
	for _, output := range []string{`"smart_support": {"available": false}`, "not JSON"} {
		h := newFakeHost(t)
		h.addDisk("sda", "raid", "EXAMPLE", "ZX01")
		h.answer(4, output)
		checker, now := smartChecker{sysfs: h.sysfs}, time.Now()
		wantWarnings(t, checker.check(t.Context(), now))
		wantWarnings(t, checker.check(t.Context(), now.Add(smartRetryInterval)), "disk-unchecked"+sda+"gives no SMART data")
	}
}

func TestSMART_HostWithoutDisksNeedsNoSmartctl(t *testing.T) {
	h := newFakeHost(t)
	h.write("block", map[string]string{"vda/size": "100", "loop0/size": "100"})
	wantWarnings(t, (&smartChecker{sysfs: h.sysfs}).check(t.Context(), time.Now()))
}
