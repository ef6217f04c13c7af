package applications

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/tripod-cluster/tripod/features/supply/bundle/generatedvalues"
)

// needsGeneratedValues is the UpgradeError that packages of 0.2.0 have for a chart with generated values. It is no error.
const needsGeneratedValues = "this controld would replace the chart's generated passwords and keys: upgrade controld on all peers first"

func (c *Chart) generatedValues() (values generatedvalues.Values) {
	if c.Generated == nil {
		return c.inferredValues()
	}
	for _, value := range c.Generated {
		values = append(values, string(value))
	}
	return values
}

func (c *Chart) inferredValues() generatedvalues.Values {
	only := map[Rendering][]*unstructured.Unstructured{}
	for _, o := range c.Objects {
		only[o.Only] = append(only[o.Only], o.Object)
	}
	return generatedvalues.Infer(only[ForInstall], only[ForUpgrade])
}

// randomCalls returns the calls that give the site its own values for a rendering.
func (c *Chart) randomCalls(rendering Rendering) []generatedvalues.Call {
	if c.Calls != nil {
		return c.Calls[rendering]
	}
	var objects []*unstructured.Unstructured
	for _, o := range c.Objects {
		objects = append(objects, o.Object)
	}
	return generatedvalues.InferCalls(c.generatedValues(), objects)
}

// generatesValuesIn reports whether any rendering has generated values in a Secret or a ConfigMap. The live object does not
// say so if an earlier release has applied it.
func (c *Chart) generatesValuesIn(ref Ref) bool {
	return isSecretOrConfigMap(ref) && slices.ContainsFunc(c.Objects, func(o ChartObject) bool {
		return refOf(o.Object) == ref && len(c.generatedValues().Fields(o.Object)) > 0
	})
}

// resolveGeneratedValues reads the values that the cluster has in the place of a chart's generated ones, and draws and
// stores the others. It includes hooks that the operation does not run, because other objects may have copies of their values.
func (c *objectClient) resolveGeneratedValues(ctx context.Context, record *Record, chart *Chart, op *operation) (*generatedvalues.Substitution, error) {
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
	if err != nil && op.Type != opDelete { // An application whose upgrade was refused can still be removed.
		return nil, err
	}
	drawn, err := substitution.Draw(chart.randomCalls(op.Rendering), record.drawn)
	if err != nil && op.Type == opDelete {
		return substitution, nil
	}
	if err != nil {
		return nil, err
	}
	if len(drawn)+len(record.drawn) > 0 {
		record.drawn = drawn
		if err := record.save(ctx, c.recordStore()); err != nil {
			return nil, err
		}
	}
	return substitution, nil
}

// checkNoSharedSecrets refuses to install a secret that every site with the same package has. Only a package of an earlier
// release can have one. An application that runs with such a secret already gets a warning instead.
func (r *reconciler) checkNoSharedSecrets(op *operation, objects []*unstructured.Unstructured) error {
	if r.chart.Calls != nil {
		return nil
	}
	// Such a package lists its certificates only if an upgrade keeps them.
	listed := r.chart.generatedValues()
	replacedKeys := slices.DeleteFunc(r.chart.inferredValues().PrivateKeys(), func(key string) bool { return slices.Contains(listed, key) })
	var errs []error
	for _, o := range objects {
		added, replaced := r.generated.SharedFields(o), replacedKeys.Fields(o)
		if len(added)+len(replaced) == 0 {
			continue
		}
		problem := fmt.Sprintf("every site with this package has the same generated value in %s: pack the chart again with the current tripod-pack",
			strings.Join(slices.Concat(added, replaced), ", "))
		if op.Type == opInstall || op.Type == opUpgrade && len(added) > 0 {
			errs = append(errs, fmt.Errorf("%s: %s", refOf(o), problem))
		} else {
			r.record.addWarnings(refOf(o), []string{problem})
		}
	}
	return errors.Join(errs...)
}

// loadGeneratedValues resolves the values once in each round that writes objects.
func (r *reconciler) loadGeneratedValues(ctx context.Context, op *operation) (err error) {
	if r.generated == nil {
		r.generated, err = r.resolveGeneratedValues(ctx, r.record, r.chart, op)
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

// DrawnValues returns the passwords and keys that a site has generated for an application, from the data of its record.
func DrawnValues(record map[string][]byte) (values []string) {
	var drawn generatedvalues.Drawn
	if json.Unmarshal(record[drawnKey], &drawn) != nil {
		return nil
	}
	for _, call := range drawn {
		values = append(values, call.Results...)
	}
	return values
}

func isSecretOrConfigMap(r Ref) bool {
	return r.Group == "" && (r.Kind == "Secret" || r.Kind == "ConfigMap")
}

// storesGeneratedValues reports whether an object may have the only copy of a password or a key.
func storesGeneratedValues(o *unstructured.Unstructured) bool {
	return isSecretOrConfigMap(refOf(o)) && generatedvalues.IsMarked(o)
}
