package restore

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// ImportPlan is the plan of an import, and its report.
type ImportPlan struct {
	// Namespaces also has the cluster-scoped objects, under each namespace that needs them.
	Namespaces     []*Plan               `json:"namespaces"`
	LeftOut        []*LeftOutObject      `json:"leftOut"`
	MissingImages  []string              `json:"missingImages"`
	StorageClasses []StorageClassMapping `json:"storageClasses"`
	Volumes        []VolumeCopy          `json:"volumes"`
	AddressPools   []AddressPool         `json:"addressPools"`
	DNS            DNSSettings           `json:"dns"`

	// isPartial is true if the options select namespaces.
	isPartial bool
	// annotations has those that each Namespace gets when its import is complete.
	annotations map[string]map[string]string
}

func newImportPlan() *ImportPlan {
	return &ImportPlan{
		Namespaces: []*Plan{}, LeftOut: []*LeftOutObject{}, MissingImages: []string{}, annotations: map[string]map[string]string{},
		StorageClasses: []StorageClassMapping{}, Volumes: []VolumeCopy{}, AddressPools: []AddressPool{},
	}
}

// Warnings returns the number of objects with a warning. Each DNS setting that is lost counts too, unless the import
// is only of some namespaces.
func (p *ImportPlan) Warnings() int {
	warnings := countWarnings(p.Namespaces)
	for _, entry := range p.LeftOut {
		if entry.Warning != "" {
			warnings++
		}
	}
	if !p.isPartial {
		warnings += len(p.DNS.Unsupported)
	}
	return warnings
}

// Warnings returns the number of objects with a warning.
func (p *StartPlan) Warnings() int { return countWarnings(p.Namespaces) }

func countWarnings(plans []*Plan) (warnings int) {
	for _, plan := range plans {
		warnings += plan.Warnings()
	}
	return warnings
}

// Print writes the report as text, without the steps that were reported as progress.
func (p *ImportPlan) Print(w io.Writer) error {
	printNamespaces(w, p.Namespaces)
	printLeftOut(w, p.LeftOut)
	printSection(w, "Images that the supply lacks", p.MissingImages, verbatim)
	printSection(w, "Storage classes", p.StorageClasses, func(m StorageClassMapping) string { return m.Name + " " + m.describe() })
	printSection(w, "Volume data to copy", p.Volumes, func(v VolumeCopy) string { return v.Claim + " from " + v.Source })
	printSection(w, "MetalLB's pools become these AddressPools, when a Service that needs them starts", p.AddressPools, func(a AddressPool) string {
		return fmt.Sprintf("%s: %s (%s)", a.Name, strings.Join(a.Addresses, ", "), strings.Join(a.Announce, ", "))
	})
	for _, a := range p.AddressPools {
		printSection(w, "Warnings about the AddressPool "+a.Name, a.Warnings, verbatim)
	}
	printSection(w, "The old DNS settings become these commands, which you run yourself", p.DNS.Commands, verbatim)
	printSection(w, "DNS settings that these commands do not cover", p.DNS.Unsupported, verbatim)
	return nil
}

func verbatim(line string) string { return line }

// printLeftOut names the objects with a warning one by one, and the others under their reason. It only counts the routine
// ones, of which a cluster has thousands.
func printLeftOut(w io.Writer, entries []*LeftOutObject) {
	var warned []string
	named, routine := map[string][]string{}, map[string]map[string]int{}
	for _, entry := range entries {
		name := printable(objectKey{entry.Namespace, entry.Ref}.String())
		switch {
		case entry.Warning != "":
			warned = append(warned, fmt.Sprintf("%-8s %s\n%swarning: %s", entry.Action, name, detailIndent, printable(entry.Warning)))
		case !entry.Routine:
			named[entry.Note] = append(named[entry.Note], name)
		default:
			if routine[entry.Note] == nil {
				routine[entry.Note] = map[string]int{}
			}
			kind, _, _ := strings.Cut(entry.Kind, ".")
			if entry.Name == anyName {
				routine[entry.Note][kind] = 0
			} else {
				routine[entry.Note][kind]++
			}
		}
	}
	if len(warned) > 0 {
		fmt.Fprintf(w, "\nLeft out with a warning:\n%s\n", strings.Join(warned, "\n"))
	}
	for _, note := range slices.Sorted(maps.Keys(named)) {
		printSection(w, "Left out, because "+printable(note), named[note], verbatim)
	}
	printSection(w, "Also left out, and named with -o json", slices.Sorted(maps.Keys(routine)), func(note string) string {
		return describeCounts(routine[note]) + ": " + note
	})
}

// describeCounts takes the number of objects by kind, which is 0 for a kind that was not read.
func describeCounts(counts map[string]int) string {
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		if counts[kind] == 0 {
			parts = append(parts, "every "+kind)
		} else {
			parts = append(parts, fmt.Sprintf("%d %s", counts[kind], kind))
		}
	}
	return strings.Join(parts, ", ")
}

// Print writes the plan as text, without the steps that were reported as progress.
func (p *StartPlan) Print(w io.Writer) error {
	if len(p.Namespaces) == 0 {
		fmt.Fprintln(w, "Nothing is waiting to be started.")
	}
	printNamespaces(w, p.Namespaces)
	return nil
}

func printNamespaces(w io.Writer, plans []*Plan) {
	for _, p := range plans {
		count := func(action Action) int { return p.count(func(s *Step) bool { return s.Action == action }) }
		fmt.Fprintf(w, "\nNamespace %s: %d new, %d held, %d with a warning.\n", p.Namespace, count(Create), count(Hold), p.Warnings())
		for _, s := range p.Steps {
			if !s.Done {
				s.Print(w, false)
			}
		}
	}
}

func printSection[T any](w io.Writer, title string, entries []T, line func(T) string) {
	if len(entries) > 0 {
		fmt.Fprintf(w, "\n%s:\n", title)
	}
	for _, entry := range entries {
		fmt.Fprintln(w, "  "+printable(line(entry)))
	}
}

func (m StorageClassMapping) describe() string {
	switch {
	case m.NeedsMapping:
		return fmt.Sprintf("needs a mapping: add --storage-class %s=local or --keep-volumes %[1]s", m.Name)
	case m.KeepsVolumes:
		return "keeps its volumes"
	}
	return "gets new volumes from " + m.Target
}
