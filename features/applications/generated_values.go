package applications

import (
	"context"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/tripod-cluster/tripod/features/supply/bundle/generatedvalues"
)

// needsGeneratedValues is the UpgradeError that packages of 0.2.0 have for a chart with generated values. It is no error.
const needsGeneratedValues = "this controld would replace the chart's generated passwords and keys: upgrade controld on all peers first"

func (c *Chart) generatedValues() (values generatedvalues.Values) {
	if c.Generated == nil {
		only := map[Rendering][]*unstructured.Unstructured{}
		for _, o := range c.Objects {
			only[o.Only] = append(only[o.Only], o.Object)
		}
		return generatedvalues.Infer(only[ForInstall], only[ForUpgrade])
	}
	for _, value := range c.Generated {
		values = append(values, string(value))
	}
	return values
}

// generatesValuesIn reports whether any rendering has generated values in a Secret or a ConfigMap. The live object does not
// say so if an earlier release has applied it.
func (c *Chart) generatesValuesIn(ref Ref) bool {
	return isSecretOrConfigMap(ref) && slices.ContainsFunc(c.Objects, func(o ChartObject) bool {
		return refOf(o.Object) == ref && len(c.generatedValues().Fields(o.Object)) > 0
	})
}

// resolveGeneratedValues reads the values that the cluster has in the place of a chart's generated ones. It includes
// hooks that the operation does not run, because other objects may have copies of their values.
func (c *objectClient) resolveGeneratedValues(ctx context.Context, chart *Chart, op *operation) (*generatedvalues.Substitution, error) {
	values, useRecorded := chart.generatedValues(), op.Type == opRollback || op.Type == opReapply
	atInstall := map[Ref]*unstructured.Unstructured{}
	for _, o := range chart.Objects {
		if o.Only == ForInstall && op.Rendering != ForInstall && len(values.Fields(o.Object)) > 0 {
			atInstall[refOf(o.Object)] = o.Object
		}
	}
	var targets []generatedvalues.Target
	for _, o := range chart.Objects {
		ref := refOf(o.Object)
		if o.Only != "" && o.Only != op.Rendering {
			continue
		}
		if mayBeMarked := useRecorded && isSecretOrConfigMap(ref); !mayBeMarked && atInstall[ref] == nil && len(values.Fields(o.Object)) == 0 {
			continue
		}
		live, err := c.get(ctx, ref)
		if err != nil {
			return nil, fmt.Errorf("read the generated values of %s: %w", ref, err)
		}
		if live != nil && !isManaged(live) {
			live = nil
		}
		targets = append(targets, generatedvalues.Target{Manifest: o.Object, Live: live, AtInstall: atInstall[ref]})
	}
	substitution, err := generatedvalues.Resolve(values, targets, useRecorded)
	if op.Type == opDelete { // An application whose upgrade was refused can still be removed.
		return substitution, nil
	}
	return substitution, err
}

// loadGeneratedValues resolves the values once in each round that writes objects.
func (r *reconciler) loadGeneratedValues(ctx context.Context, op *operation) (err error) {
	if r.generated == nil {
		r.generated, err = r.resolveGeneratedValues(ctx, r.chart, op)
	}
	return err
}

func (c *objectClient) applyWithValues(ctx context.Context, r *Record, manifest *unstructured.Unstructured, values *generatedvalues.Substitution) error {
	o, err := values.Apply(manifest)
	if err != nil {
		return err
	}
	_, err = c.apply(ctx, r, o)
	return err
}

func isSecretOrConfigMap(r Ref) bool {
	return r.Group == "" && (r.Kind == "Secret" || r.Kind == "ConfigMap")
}

// storesGeneratedValues reports whether an object may have the only copy of a password or a key.
func storesGeneratedValues(o *unstructured.Unstructured) bool {
	return isSecretOrConfigMap(refOf(o)) && generatedvalues.IsMarked(o)
}
