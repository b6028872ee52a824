# Argo CD's health check for RulesetRelease objects. Add this key to the ConfigMap argocd-cm; see docs/gitops.md.
data:
  resource.customizations.health.cairn.rules_RulesetRelease: |
    local status = obj.status or {}
    local conditions = {}
    for _, condition in ipairs(status.conditions or {}) do
      conditions[condition.type] = condition
    end
    local function holds(name)
      return conditions[name] ~= nil and conditions[name].status == "True"
    end

    local ready = conditions["Ready"]
    if ready == nil or status.observedGeneration ~= obj.metadata.generation then
      return {status = "Progressing", message = "Waiting for a bridge to observe this generation"}
    end

    local health = "Progressing"
    if holds("Ready") then
      health = "Healthy"
    elseif holds("Paused") or ready.reason == "Frozen" then
      health = "Suspended"
    elseif holds("Stalled") then
      health = "Degraded"
    end
    return {status = health, message = ready.reason .. ": " .. ready.message}
