// A sharded, event-sourced service that uses Firecloud for discovery, leases and persistence. See docs/guides/akka.md.
using Akka.Actor;
using Akka.Cluster.Hosting;
using Akka.Cluster.Hosting.SBR;
using Akka.Cluster.Sharding;
using Akka.Hosting;
using Akka.Management;
using Akka.Remote.Hosting;
using Firecloud.Hosting;

var builder = WebApplication.CreateBuilder(args);
var settings = builder.Configuration;
var host = settings["address"] ?? "127.0.0.1"; // The address at which the other instances reach this one.
var lease = new FirecloudLeaseOption();
var byCart = HashCodeMessageExtractor.Create(30, message => (message as ICartMessage)?.CartId);

// The two AddHocon calls speed up and automate the recovery from crashes. They require a lease on every region and singleton.
builder.Services.AddAkka("shop", akka =>
    akka.WithFirecloud(settings.GetConnectionString("Firecloud") ?? "127.0.0.1:8808")
        .WithFirecloudBootstrap("shop")
        .WithFirecloudPersistence()
        .WithRemoting(host, settings.GetValue("remoting-port", 0))
        .WithAkkaManagement(host, settings.GetValue("management-port", 8558))
        .WithClustering(new ClusterOptions { SplitBrainResolver = new LeaseMajorityOption { LeaseImplementation = lease } })
        .AddHocon("akka.discovery.firecloud.replace-unresponsive-cluster = on", HoconAddMode.Prepend)
        .AddHocon("akka.cluster { split-brain-resolver.stable-after = 10s, down-removal-margin = 1s }", HoconAddMode.Prepend)
        .WithShardRegion<Cart>(
            "carts",
            id => Props.Create(() => new Cart(id)),
            byCart,
            new ShardOptions { LeaseImplementation = lease }
        )
        .WithSingleton<Totals>("totals", Props.Create<Totals>(), new ClusterSingletonOptions { LeaseImplementation = lease })
);

var app = builder.Build();
var timeout = TimeSpan.FromSeconds(60);
app.MapPost("/carts/{id}/{item}", (string id, string item, IRequiredActor<Cart> carts) =>
    carts.ActorRef.Ask<CartState>(new AddItem(id, item), timeout)
);
app.MapGet("/carts/{id}", (string id, IRequiredActor<Cart> carts) => carts.ActorRef.Ask<CartState>(new GetCart(id), timeout));
app.MapGet("/totals/{item}", async (string item, ActorSystem system) =>
    (await system.Firecloud().GetAsync($"shop/totals/{item}"))?.Text ?? "0"
);
app.Run();
