# SPDX-License-Identifier: Apache-2.0
#
# See docs/containers.md. In this directory:
#
#     ../make-secrets.sh secrets
#     kubectl apply -k .
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: drmq

resources:
  - namespace.yaml
  - nodes.yaml
  - gateway.yaml

# Set newName to the image in your own registry.
images:
  - name: drmq
    newName: drmq
    newTag: 0.11.0

secretGenerator:
  - name: drmq
    files:
      - secrets/cluster-secret
      - secrets/admin-password
      - secrets/metrics-token
    # A changed Secret must not start a rolling update, because nodes with different cluster secrets reject each other.
    options:
      disableNameSuffixHash: true
