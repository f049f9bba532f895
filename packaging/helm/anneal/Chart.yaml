apiVersion: v2
name: anneal
description: A three-member Anneal cluster
type: application
version: 0.6.0
appVersion: 0.6.0
