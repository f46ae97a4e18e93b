using System.Diagnostics;
using Akka.Configuration;
using Firecloud.Client;

namespace Firecloud.Persistence;

/// <summary>The settings that the journal and the snapshot store have in common, and the retry policy that they define.</summary>
/// <param name="config">The plugin's section of the configuration.</param>
internal sealed class PersistenceSettings(Config config)
{
    public PersistenceKeys Keys { get; } = new(Require(config, "key-prefix").GetString("key-prefix"));

    public TimeSpan RetryTimeout { get; init; } = ReadDuration(config, "retry-timeout", TimeSpan.Zero);

    public bool SkipsLostEvents { get; } = config.GetBoolean("skip-lost-events");

    public static TimeSpan ReadDuration(Config config, string name, TimeSpan min)
    {
        var value = Require(config, name).GetTimeSpan(name);
        return value >= min && value <= TimeSpan.FromHours(1)
            ? value
            : throw new ConfigurationException(
                $"The Firecloud persistence setting {name} is {value}. Use a value from {min.TotalMilliseconds} ms to 1 hour."
            );
    }

    /// <summary>Returns true if the failed request can succeed on a retry without operator intervention.</summary>
    public static bool IsTransient(Exception exception) =>
        exception
            is FirecloudOutcomeUnknownException
                or FirecloudRefusedException
                {
                    Reason: RefusalReason.Unavailable or RefusalReason.NoQuorum or RefusalReason.Busy or RefusalReason.TimedOut
                };

    /// <summary>Runs an idempotent request, and repeats it after transient failures until the retry timeout expires.</summary>
    public async Task<T> RetryAsync<T>(Func<Task<T>> request, CancellationToken cancellationToken)
    {
        var startedAt = Stopwatch.GetTimestamp();
        for (var delayMs = 20; ; delayMs = Math.Min(2 * delayMs, 500))
        {
            try
            {
                return await request();
            }
            catch (FirecloudException e) when (IsTransient(e) && Stopwatch.GetElapsedTime(startedAt) < RetryTimeout)
            {
                await Task.Delay(delayMs, cancellationToken);
            }
        }
    }

    private static Config Require(Config? config, string name) =>
        config?.HasPath(name) == true
            ? config
            : throw new ConfigurationException(
                $"The Firecloud persistence setting {name} is missing. Call WithFirecloudPersistence, or add "
                    + "FirecloudPersistence.DefaultConfiguration as a fallback to the configuration."
            );
}
