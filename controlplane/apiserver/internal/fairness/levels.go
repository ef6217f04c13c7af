package fairness

import (
	"context"
	"fmt"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	flowcontrolclient "k8s.io/client-go/kubernetes/typed/flowcontrol/v1"
)

// shares are below the 40 shares of upstream's level node-high, which serves the nodes' heartbeats.
var shares = map[Level]int32{Scheduler: 20, Controllers: 30, failover: 20}

// CreateLevels creates the priority levels and FlowSchemas that are missing, and keeps an operator's changes to the others.
// Without them, marked requests get the level global-default.
func CreateLevels(ctx context.Context, client flowcontrolclient.FlowcontrolV1Interface) error {
	for level := range shares {
		if err := createIfMissing(ctx, client.PriorityLevelConfigurations(), level.configuration()); err != nil {
			return fmt.Errorf("create the priority level %s: %w", level, err)
		}
		if err := createIfMissing(ctx, client.FlowSchemas(), level.flowSchema()); err != nil {
			return fmt.Errorf("create the FlowSchema %s: %w", level, err)
		}
	}
	return nil
}

type objectClient[T any] interface {
	Get(context.Context, string, metav1.GetOptions) (T, error)
	Create(context.Context, T, metav1.CreateOptions) (T, error)
}

func createIfMissing[T metav1.Object](ctx context.Context, client objectClient[T], object T) error {
	_, err := client.Get(ctx, object.GetName(), metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		_, err = client.Create(ctx, object, metav1.CreateOptions{})
	}
	if apierrors.IsAlreadyExists(err) || apierrors.IsNotFound(err) { // NotFound means that runtimeConfig has disabled this API.
		return nil
	}
	return err
}

func (l Level) configuration() *flowcontrolv1.PriorityLevelConfiguration {
	return &flowcontrolv1.PriorityLevelConfiguration{ObjectMeta: metav1.ObjectMeta{Name: string(l)}, Spec: flowcontrolv1.PriorityLevelConfigurationSpec{
		Type: flowcontrolv1.PriorityLevelEnablementLimited,
		Limited: &flowcontrolv1.LimitedPriorityLevelConfiguration{
			NominalConcurrencyShares: new(shares[l]),
			LendablePercent:          new(int32(0)), // Lent seats take ten seconds to return, and a new leader needs them at once.
			LimitResponse: flowcontrolv1.LimitResponse{
				Type: flowcontrolv1.LimitResponseTypeQueue,
				// The clients bound their own concurrency, so long queues are better than rejections.
				Queuing: &flowcontrolv1.QueuingConfiguration{Queues: 32, HandSize: 4, QueueLengthLimit: 1000},
			},
		},
	}}
}

func (l Level) flowSchema() *flowcontrolv1.FlowSchema {
	all := []string{"*"}
	return &flowcontrolv1.FlowSchema{ObjectMeta: metav1.ObjectMeta{Name: string(l)}, Spec: flowcontrolv1.FlowSchemaSpec{
		PriorityLevelConfiguration: flowcontrolv1.PriorityLevelConfigurationReference{Name: string(l)},
		MatchingPrecedence:         60, // before upstream's schemas, which start at 100
		DistinguisherMethod:        &flowcontrolv1.FlowDistinguisherMethod{Type: flowcontrolv1.FlowDistinguisherMethodByUserType},
		Rules: []flowcontrolv1.PolicyRulesWithSubjects{{
			Subjects:         []flowcontrolv1.Subject{{Kind: flowcontrolv1.SubjectKindGroup, Group: &flowcontrolv1.GroupSubject{Name: l.group()}}},
			ResourceRules:    []flowcontrolv1.ResourcePolicyRule{{Verbs: all, APIGroups: all, Resources: all, Namespaces: all, ClusterScope: true}},
			NonResourceRules: []flowcontrolv1.NonResourcePolicyRule{{Verbs: all, NonResourceURLs: all}},
		}},
	}}
}
