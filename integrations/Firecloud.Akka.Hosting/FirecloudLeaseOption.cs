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
    /// Adds the lease's section to the actor system configuration. <see cref="FirecloudHosting.WithFirecloud"/> calls this method
    /// automatically.
    /// </summary>
    /// <param name="builder">The builder of the actor system.</param>
    /// <param name="setup">An Akka setup object. This parameter is ignored.</param>
    public override void Apply(AkkaConfigurationBuilder builder, Setup? setup = null) =>
        builder.AddHocon(Hocon, HoconAddMode.Prepend);
}
