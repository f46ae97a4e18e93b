// An Akka.Cluster application that uses a Firecloud lease for split brain resolution and for a cluster singleton.
//
// To start a second instance on port 4054 with the first instance as its seed, run:
//
// dotnet run --project samples/cluster -- 4054 4053
//
// If the two instances are partitioned, the instance that acquires the lease keeps running and the other instance shuts down.
using Akka.Actor;
using Akka.Cluster.Hosting;
using Akka.Cluster.Hosting.SBR;
using Akka.Hosting;
using Akka.Remote.Hosting;
using Firecloud.Hosting;
using Microsoft.Extensions.Hosting;

var (port, seed) = (args.ElementAtOrDefault(0) ?? "4053", args.ElementAtOrDefault(1) ?? args.ElementAtOrDefault(0) ?? "4053");
var node = Environment.GetEnvironmentVariable("FIRECLOUD_NODE") ?? "127.0.0.1:8808";
var lease = new FirecloudLeaseOption();
var builder = Host.CreateApplicationBuilder();
builder.Services.AddAkka("app", akka => akka.WithFirecloud([node])
        .WithRemoting("127.0.0.1", int.Parse(port))
        .WithClustering(
            new ClusterOptions
            {
                SeedNodes = [$"akka.tcp://app@127.0.0.1:{seed}"],
                SplitBrainResolver = new LeaseMajorityOption { LeaseImplementation = lease, LeaseName = "app" },
            }
        )
        .WithSingleton<Clock>(
            "clock",
            Props.Create(() => new Clock()),
            new ClusterSingletonOptions { LeaseImplementation = lease }
        ));
await builder.Build().RunAsync();

internal sealed class Clock : ReceiveActor
{
    public Clock() =>
        Console.WriteLine($"The Clock singleton started on this instance: {Context.System.Settings.System.Name}, {Self.Path}");
}
