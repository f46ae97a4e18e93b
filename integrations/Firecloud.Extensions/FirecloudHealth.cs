using Firecloud.Client;
using Firecloud.Client.Keys;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace Firecloud.Extensions;

/// <summary>
/// A health check that performs a quorum read in every cell (replica group). It also reports refused writes and stalled
/// watches, both in the client and in Firecloud configuration sources.
/// </summary>
internal sealed class FirecloudHealth(IFirecloudClient client, IConfiguration? configuration) : IHealthCheck
{
    private const string ProbeKey = "health";
    private static readonly TimeSpan ReadTimeout = TimeSpan.FromSeconds(2);

    public async Task<HealthCheckResult> CheckHealthAsync(
        HealthCheckContext context,
        CancellationToken cancellationToken = default
    )
    {
        var keys = client is FirecloudClient own ? CellProbes.FindKeys(own.Operations, ProbeKey) : [];
        if (keys.Count < 2)
        {
            return await ReadAsync(ProbeKey, cancellationToken).ConfigureAwait(false) is { } error
                ? new HealthCheckResult(context.Registration.FailureStatus, error)
                : await CheckWritesAsync().ConfigureAwait(false) ?? CheckWatches();
        }
        var errors = await Task.WhenAll(keys.Values.Select(key => ReadAsync(key, cancellationToken))).ConfigureAwait(false);
        var failed = keys.Keys.Zip(errors).Where(cell => cell.Second is not null).ToArray();
        // Report Degraded if only some cells fail, because the application can still use the keys of the other cells.
        return failed.Length == 0
            ? await CheckWritesAsync().ConfigureAwait(false) ?? CheckWatches()
            : new HealthCheckResult(
                failed.Length == keys.Count ? context.Registration.FailureStatus : HealthStatus.Degraded,
                $"{failed.Length} of {keys.Count} cells are unavailable. Cell {failed[0].First}: {failed[0].Second}"
            );
    }

    // Returns the reason why the key could not be read, or null if the read succeeded.
    private async Task<string?> ReadAsync(string key, CancellationToken cancellationToken) =>
        await client.WithTimeout(ReadTimeout).GetAsync(key, cancellationToken).AsResult().ConfigureAwait(false) switch
        {
            Done<Entry?> => null,
            Refused<Entry?> { Reason: RefusalReason.NoQuorum } refused =>
                $"{refused.Message} Reachable votes: {refused.VotesReachable} of {refused.VotesNeeded} required.",
            Refused<Entry?> refused => refused.Message,
            var unknown => ((Unknown<Entry?>)unknown).Message,
        };

    private async Task<HealthCheckResult?> CheckWritesAsync()
    {
        var reason = client is FirecloudClient own
            ? await CellProbes.FindWriteRefusalAsync(own.Operations).ConfigureAwait(false)
            : null;
        return reason is null ? null : HealthCheckResult.Degraded(reason);
    }

    private HealthCheckResult CheckWatches()
    {
        var stalls = (client as FirecloudClient)?.Watches.Stalled.Values ?? [];
        // Thousands of watches can stall for the same reason.
        string[] errors = [.. stalls.Take(10), .. FirecloudConfigurationSource.GetErrors(configuration).Except(stalls)];
        return errors.Length == 0
            ? HealthCheckResult.Healthy("A quorum is reachable.")
            : HealthCheckResult.Degraded(
                $"{errors.Length} watch(es) are not delivering changes. {string.Join(" ", errors.Take(3))}"
            );
    }
}
