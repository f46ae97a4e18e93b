version: 2
updates:
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
    groups:
      github-actions:
        update-types: [minor, patch]
  - package-ecosystem: nuget
    directory: /
    schedule:
      interval: weekly
    groups:
      nuget:
        update-types: [minor, patch]
  - package-ecosystem: npm
    directory: /Firecloud.IntegrationTests/Resp/Clients
    schedule:
      interval: weekly
    groups:
      npm:
        update-types: [minor, patch]
