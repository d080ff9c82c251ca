# Makes Kubernetes refuse a manifest or a Helm rollback that has fewer `replicas` than a StatefulSet of rondo has. It would stop members that
# still own keys. `kubectl scale` remains the way to lower the number: docs/kubernetes.md, "Change the number of nodes".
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
      - { apiGroups: [apps], apiVersions: [v1], operations: [UPDATE], resources: [statefulsets] }
  matchConditions:
    # The chart sets this label. The manifests up to version 0.5.0 have only the name.
    - name: is-rondo
      expression: oldObject.metadata.name == 'rondo' || oldObject.metadata.?labels[?'app.kubernetes.io/name'].orValue('') == 'rondo'
  validations:
    - expression: object.spec.replicas >= oldObject.spec.replicas
      messageExpression: >-
        object.metadata.name + ' has ' + string(oldObject.spec.replicas) + ' replicas: write that number into the manifest. ' +
        'To remove a node, run rondo cluster leave, and then kubectl scale'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: rondo-keeps-its-members
spec:
  policyName: rondo-keeps-its-members
  validationActions: [Deny]
