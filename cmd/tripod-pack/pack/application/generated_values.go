package application

import (
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/supply/bundle/generatedvalues"
)

func (c renderedChart) manifests() (all []object) {
	for _, o := range c.objects {
		all = append(all, o.Object)
	}
	return all
}

// valuesToKeep returns the generated values that an upgrade must not replace. Each pair has two renderings of the same input.
// Certificates expire, so as under Helm they are kept only if the chart looks them up. They are kept or replaced
// together, because one may have signed another.
func valuesToKeep(pairs ...[2]renderedChart) generatedvalues.Values {
	var values generatedvalues.Values
	var objects []object
	var lookups []string
	for _, pair := range pairs {
		values = append(values, generatedvalues.Detect(pair[0].manifests(), pair[1].manifests())...)
		objects, lookups = append(objects, pair[0].manifests()...), append(lookups, pair[0].lookups...)
	}
	certificates, others := values.SplitCertificates()
	if slices.ContainsFunc(objects, func(o object) bool {
		isLookedUp := slices.Contains(lookups, kindAndName(o)) || slices.Contains(lookups, o.GetKind()+" ")
		return isLookedUp && len(certificates.Fields(o)) > 0
	}) {
		return values
	}
	return others
}

// randomCalls returns the calls with which a site generates its own values. Each pair has two renderings of the same input.
func randomCalls(install, upgrade [2]renderedChart) (map[applications.Rendering][]generatedvalues.Call, error) {
	trace := func(pair [2]renderedChart) ([]generatedvalues.Call, error) {
		return generatedvalues.Trace(generatedvalues.Rendering{Objects: pair[0].manifests(), Calls: pair[0].calls},
			generatedvalues.Rendering{Objects: pair[1].manifests(), Calls: pair[1].calls})
	}
	forInstall, err := trace(install)
	if err != nil {
		return nil, err
	}
	forUpgrade, err := trace(upgrade)
	return map[applications.Rendering][]generatedvalues.Call{applications.ForInstall: forInstall, applications.ForUpgrade: forUpgrade}, err
}

func (r Recipe) printRandomObjects(install, again renderedChart, kept generatedvalues.Values) {
	for _, o := range install.objects {
		if fields := kept.Fields(o.Object); len(fields) > 0 {
			r.printNotice("%s changes each time the chart is rendered: each site generates its own values in %s, and an upgrade keeps them", kindAndName(o.Object), strings.Join(fields, ", "))
		} else if !slices.ContainsFunc(again.objects, sameObjectAs(o)) {
			r.printNotice("%s changes each time the chart is rendered: an upgrade replaces its random parts, except for copies of values that it keeps", kindAndName(o.Object))
		}
	}
}
