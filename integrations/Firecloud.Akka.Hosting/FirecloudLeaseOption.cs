using Akka.Actor.Setup;
using Akka.Configuration;
using Akka.Hosting;
using Akka.Hosting.Coordination;

namespace Firecloud.Hosting;

/// <summary>
/// Selects and configures <see cref="FirecloudLease"/> in Akka.Cluster.Hosting options, such as those of the lease-majority split
/// brain resolver, cluster singletons and cluster sharding.
/// </summary>
public sealed class FirecloudLeaseOption : LeaseOptionBase
{
    /// <inheritdoc/>
    public override string ConfigPath => FirecloudLease.ConfigPath;

    /// <inheritdoc/>
    public override Type Class => typeof(FirecloudLease);

    /// <summary>
    /// Gets or sets how long the lease remains valid after its last renewal. The default is 2 minutes, as in Akka.Coordination.
    /// </summary>
    public TimeSpan HeartbeatTimeout { get; set; } = TimeSpan.FromMinutes(2);

    /// <summary>Gets or sets the interval at which the holder renews the lease. The default is 12 seconds.</summary>
    public TimeSpan HeartbeatInterval { get; set; } = TimeSpan.FromSeconds(12);

    /// <summary>Gets or sets the timeout for acquiring the lease. The default is 5 seconds.</summary>
    public TimeSpan OperationTimeout { get; set; } = TimeSpan.FromSeconds(5);

    internal static Config Default => ConfigurationFactory.ParseString(new FirecloudLeaseOption().Hocon);

    private string Hocon =>
        $$"""
            {{ConfigPath}} {
              lease-class = "{{Class.FullName}}, {{Class.Assembly.GetName().Name}}"
              heartbeat-timeout = {{HeartbeatTimeout.TotalMilliseconds:0}} ms
              heartbeat-interval = {{HeartbeatInterval.TotalMilliseconds:0}} ms
              lease-operation-timeout = {{OperationTimeout.TotalMilliseconds:0}} ms
            }
            """;

    /// <summary>
    /// Adds the lease's section to the actor system configuration. <c>WithFirecloud</c> calls this method
    /// automatically.
    /// </summary>
    /// <param name="builder">The builder of the actor system.</param>
    /// <param name="setup">An Akka setup object. This parameter is ignored.</param>
    /// <exception cref="ArgumentOutOfRangeException">
    /// <see cref="OperationTimeout"/> is not between 25 ms and 20 minutes, <see cref="HeartbeatTimeout"/> is not between 25 ms
    /// and 1 day, or <see cref="HeartbeatInterval"/> is less than 1 ms or not less than half of the heartbeat timeout.
    /// </exception>
    public override void Apply(AkkaConfigurationBuilder builder, Setup? setup = null)
    {
        ArgumentNullException.ThrowIfNull(builder);
        var millisecond = TimeSpan.FromMilliseconds(1);
        CheckRange(OperationTimeout, 25 * millisecond, TimeSpan.FromMinutes(20), nameof(OperationTimeout));
        CheckRange(HeartbeatTimeout, 25 * millisecond, TimeSpan.FromDays(1), nameof(HeartbeatTimeout));
        CheckRange(HeartbeatInterval, millisecond, (HeartbeatTimeout / 2) - millisecond, nameof(HeartbeatInterval));
        builder.AddHocon(Hocon, HoconAddMode.Prepend);
    }

    private static void CheckRange(TimeSpan value, TimeSpan minimum, TimeSpan maximum, string name)
    {
        if (value < minimum || value > maximum)
            throw new ArgumentOutOfRangeException(name, value, $"{name} must be between {minimum} and {maximum}.");
    }
}
