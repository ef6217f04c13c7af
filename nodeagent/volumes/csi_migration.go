package volumes

import (
	"fmt"

	v1 "k8s.io/api/core/v1"
	csitranslation "k8s.io/csi-translation-lib"
	"k8s.io/klog/v2"
)

// translator maps in-tree cloud volume types to the CSI drivers that replaced them.
var translator = csitranslation.New()

// translateToCSI applies CSI migration to an in-tree PersistentVolume, as kubelet and the control plane do. It returns
// other volumes unchanged.
func translateToCSI(pv *v1.PersistentVolume) (*v1.PersistentVolume, error) {
	if pv.Spec.CSI != nil || !translator.IsPVMigratable(pv) {
		return pv, nil
	}
	translated, err := translator.TranslateInTreePVToCSI(klog.Background(), pv)
	if err != nil {
		return nil, fmt.Errorf("translate in-tree PersistentVolume %s to CSI: %w", pv.Name, err)
	}
	return translated, nil
}
