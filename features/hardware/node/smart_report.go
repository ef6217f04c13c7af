package node

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
)

// wornPercent is the share of its rated endurance at which an SSD gets a warning.
const wornPercent = 90

// smartReport has the fields of `smartctl --json` that decide a warning. Counters are floats, because those of NVMe have
// 128 bits.
type smartReport struct {
	Smartctl struct {
		Messages []struct {
			String string `json:"string"`
		} `json:"messages"`
	} `json:"smartctl"`
	Model  string `json:"model_name"`
	Serial string `json:"serial_number"`
	Status struct {
		Passed *bool `json:"passed"`
	} `json:"smart_status"`

	ATAAttributes struct {
		Table []ataAttribute `json:"table"`
	} `json:"ata_smart_attributes"`
	ATAStatistics struct {
		Pages []struct {
			Table []struct {
				Name  string  `json:"name"`
				Value float64 `json:"value"`
			} `json:"table"`
		} `json:"pages"`
	} `json:"ata_device_statistics"`

	NVMe struct {
		CriticalWarning uint8   `json:"critical_warning"`
		PercentageUsed  float64 `json:"percentage_used"`
		MediaErrors     float64 `json:"media_errors"`
	} `json:"nvme_smart_health_information_log"`

	// SCSIErrors has the keys read, write and verify.
	SCSIErrors map[string]struct {
		Uncorrected float64 `json:"total_uncorrected_errors"`
	} `json:"scsi_error_counter_log"`
	SCSIPending struct {
		Count float64 `json:"count"`
	} `json:"scsi_pending_defects"`
	SCSIPercentageUsed float64 `json:"scsi_percentage_used_endurance_indicator"`
}

// ataAttribute is identified by the name from smartctl's database, because vendors use the same ID for different things.
type ataAttribute struct {
	Name string `json:"name"`
	// Value is normalized, and falls as the disk gets worse.
	Value      float64 `json:"value"`
	WhenFailed string  `json:"when_failed"`
	Flags      struct {
		Prefailure bool `json:"prefailure"`
	} `json:"flags"`
	Raw struct {
		// String starts with the count. The numeric field may have other data in its upper bytes.
		String string `json:"string"`
	} `json:"raw"`
}

var (
	ataErrorCounters = map[string]string{
		"Current_Pending_Sector": "pending sectors", "Pending_Sector_Count": "pending sectors",
		"Offline_Uncorrectable": "uncorrectable sectors", "Uncorrectable_Sector_Ct": "uncorrectable sectors",
	}
	// ataLifeLeft are the attributes whose normalized value falls from 100 with an SSD's wear.
	ataLifeLeft = []string{"Media_Wearout_Indicator", "Percent_Lifetime_Remain", "Wear_Leveling_Count"}
	// nvmeFailures has the meaning of each bit of the critical warning, except for that of the temperature.
	nvmeFailures = []string{0: "its spare blocks are running out", 2: "its reliability is degraded", 3: "it has become read-only",
		4: "its power-loss protection has failed", 5: "its persistent memory has become read-only"}
)

const nvmeTemperatureBit = 1 << 1

// finding is a problem of a disk. Its text follows the disk's name.
type finding struct {
	code health.Code
	text string
}

// findings returns at most one finding for each code.
func (r *smartReport) findings() (findings []finding) {
	if reasons := r.failures(); len(reasons) > 0 {
		findings = append(findings, finding{health.DiskHealthFailed, "is failing: " + strings.Join(reasons, ", ")})
	}
	if counts := r.errorCounts(); len(counts) > 0 {
		findings = append(findings, finding{health.DiskErrors, "has errors that it could not correct (" + strings.Join(counts, ", ") + ")"})
	}
	if used := r.percentageUsed(); used >= wornPercent {
		findings = append(findings, finding{health.DiskWorn, fmt.Sprintf("has used %.0f%% of its rated endurance", used)})
	}
	if r.NVMe.CriticalWarning&nvmeTemperatureBit != 0 {
		findings = append(findings, finding{health.DiskTemperature, "is outside its temperature limits"})
	}
	return findings
}

func (r *smartReport) failures() (reasons []string) {
	for bit, reason := range nvmeFailures {
		if reason != "" && r.NVMe.CriticalWarning&(1<<bit) != 0 {
			reasons = append(reasons, reason)
		}
	}
	for _, a := range r.ATAAttributes.Table {
		if a.Flags.Prefailure && a.WhenFailed == "now" {
			reasons = append(reasons, a.Name+" has reached its threshold")
		}
	}
	// smartctl also fails an NVMe disk that is only too hot.
	if len(reasons) == 0 && r.Status.Passed != nil && !*r.Status.Passed && r.NVMe.CriticalWarning != nvmeTemperatureBit {
		return []string{"it does not pass its own SMART health assessment"}
	}
	return reasons
}

func (r *smartReport) errorCounts() (counts []string) {
	add := func(name string, count float64) {
		if count > 0 {
			counts = append(counts, fmt.Sprintf("%s: %.0f", name, count))
		}
	}
	for _, a := range r.ATAAttributes.Table {
		if name, found := ataErrorCounters[a.Name]; found {
			count, _, _ := strings.Cut(a.Raw.String, "/") // Some formats are COUNT/TOTAL.
			add(name, float64(leadingNumber(count)))
		}
	}
	add("media errors", r.NVMe.MediaErrors)
	add("pending sectors", r.SCSIPending.Count)
	for _, operation := range []string{"read", "write", "verify"} {
		add(operation+" errors", r.SCSIErrors[operation].Uncorrected)
	}
	return counts
}

// percentageUsed prefers the standard indicators to the vendors' attributes.
func (r *smartReport) percentageUsed() float64 {
	for _, page := range r.ATAStatistics.Pages {
		for _, statistic := range page.Table {
			if statistic.Name == "Percentage Used Endurance Indicator" {
				return statistic.Value
			}
		}
	}
	used := max(r.NVMe.PercentageUsed, r.SCSIPercentageUsed)
	for _, a := range r.ATAAttributes.Table {
		if slices.Contains(ataLifeLeft, a.Name) && a.Value > 0 { // An SSD that does not normalize the attribute reports 0.
			used = max(used, 100-a.Value)
		}
	}
	return used
}
