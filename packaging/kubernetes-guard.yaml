# Makes Kubernetes refuse a manifest that has fewer `replicas` than the StatefulSet `rondo` has at present. Applying it would stop members that
# still own keys. `kubectl scale` remains the way to lower the number: docs/install.md, "Kubernetes".
#
# It holds in all namespaces, and needs Kubernetes 1.30 and the rights of a cluster's administrator.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: rondo-keeps-its-members
spec:
  matchConstraints:
    # The subresource statefulsets/scale is not matched.
    resourceRules:
      - { apiGroups: [apps], apiVersions: [v1], operations: [UPDATE], resources: [statefulsets], resourceNames: [rondo] }
  validations:
    - expression: object.spec.replicas >= oldObject.spec.replicas
      messageExpression: >-
        'rondo has ' + string(oldObject.spec.replicas) + ' replicas: write that number into the manifest. ' +
        'To remove a node, run rondo cluster leave, and then kubectl scale'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: rondo-keeps-its-members
spec:
  policyName: rondo-keeps-its-members
  validationActions: [Deny]
