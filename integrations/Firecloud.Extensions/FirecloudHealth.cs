using Firecloud.Client;
using Firecloud.Protocol.Model;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace Firecloud.Extensions;

/// <summary>
/// A health check that verifies that a key can be read from a quorum. It also reports stalled watches, both of the client and of
/// Firecloud configuration sources.
/// </summary>
internal sealed class FirecloudHealth(FirecloudClient client, IConfiguration? configuration) : IHealthCheck
{
    private static readonly TimeSpan ReadTimeout = TimeSpan.FromSeconds(2);

    public async Task<HealthCheckResult> CheckHealthAsync(
        HealthCheckContext context,
        CancellationToken cancellationToken = default
    ) =>
        await client.GetAsync("health", ReadTimeout, cancellationToken).ConfigureAwait(false) switch
        {
            Done<Entry?> => CheckWatches(),
            Refused<Entry?> { Reason: RefusalCode.NoQuorum } refused => new HealthCheckResult(
                context.Registration.FailureStatus,
                $"{refused.Message} Reachable votes: {refused.VotesReachable} of {refused.VotesNeeded} required."
            ),
            Refused<Entry?> refused => new HealthCheckResult(context.Registration.FailureStatus, refused.Message),
            var unknown => new HealthCheckResult(context.Registration.FailureStatus, ((Unknown<Entry?>)unknown).Message),
        };

    private HealthCheckResult CheckWatches()
    {
        string[] errors = [.. client.Watches.Stalled.Values, .. FirecloudConfigurationSource.GetErrors(configuration)];
        return errors.Length == 0
            ? HealthCheckResult.Healthy("A quorum is reachable.")
            : HealthCheckResult.Degraded(
                $"{errors.Length} watch(es) are not delivering changes. {string.Join(" ", errors.Take(3))}"
            );
    }
}
