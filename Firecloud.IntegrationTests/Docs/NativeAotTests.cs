using Firecloud.IntegrationTests.Processes;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Docs;

/// <summary>Runs the Native AOT compiler itself, which rejects some code that its analyzers and the trimmer accept.</summary>
[Trait("Category", "Soak")]
public sealed class NativeAotTests(SharedCluster shared) : IClassFixture<SharedCluster>, IDisposable
{
    private const string Source = """
        using Medallion.Threading;
        using Microsoft.AspNetCore.DataProtection;
        using Microsoft.Extensions.Caching.Distributed;
        using Microsoft.Extensions.Caching.Hybrid;

        var builder = WebApplication.CreateSlimBuilder(args);
        builder.Configuration.AddFirecloud();
        builder.Services.AddFirecloud().AddFirecloudCache().AddFirecloudLocks().AddFirecloudHybridCache();
        builder.Services.AddFirecloudSessions().AddSession();
        builder.Services.AddDataProtection().PersistKeysToFirecloud();
        builder.Services.AddHealthChecks().AddFirecloud();
        var app = builder.Build();
        app.UseSession();
        app.MapHealthChecks("/health");
        app.MapGet("/", async (IDistributedCache cache, HybridCache hybrid, IDistributedLockProvider locks) =>
        {
            var protector = app.Services.GetDataProtector("greeting");
            await using var held = await locks.AcquireLockAsync("greeting");
            await cache.SetStringAsync("greeting", protector.Protect(app.Configuration["Greeting"]));
            var greeting = protector.Unprotect(await cache.GetStringAsync("greeting"));
            return await hybrid.GetOrCreateAsync("greeting", 7, (number, _) => ValueTask.FromResult($"{greeting} {number}"));
        });
        app.Run();
        """;

    private static readonly string Project = $"""
        <Project Sdk="Microsoft.NET.Sdk.Web">
          <PropertyGroup>
            <TargetFramework>net11.0</TargetFramework>
            <ImplicitUsings>enable</ImplicitUsings>
            <InvariantGlobalization>true</InvariantGlobalization>
            <PublishAot>true</PublishAot>
            <NativeDebugSymbols>false</NativeDebugSymbols>
            <PublishDir>out</PublishDir>
          </PropertyGroup>
          <ItemGroup>
            <ProjectReference Include="{Command.Root}/integrations/Firecloud.Extensions/Firecloud.Extensions.csproj" />
          </ItemGroup>
          <Import Project="{Command.Root}/Firecloud.Transport/buildTransitive/Firecloud.Transport.targets" />
        </Project>
        """;

    private readonly string _folder = Directory.CreateTempSubdirectory("firecloud-aot-").FullName;

    [ConditionalFact(Needs.NativeCompiler)]
    public async Task Web_application_with_all_Firecloud_services_runs_as_native_code()
    {
        await File.WriteAllTextAsync(Path.Combine(_folder, "Program.cs"), Source);
        await File.WriteAllTextAsync(Path.Combine(_folder, "web.csproj"), Project);
        var published = await DotnetSdk.RunInRepositoryAsync(Command.Program("dotnet", "publish", _folder));
        Assert.True(published.ExitCode == 0, $"{published}");
        Assert.DoesNotMatch(@"will always throw|IL\d+: (Assembly ')?Firecloud\.", published.Output);

        await shared.Cluster.Client.PutAsync("config:Greeting", "hello");
        var url = $"http://127.0.0.1:{FreePorts.Tcp(1)[0]}";
        var program = Path.Combine(_folder, "out", "web");
        var info = Command.Program(program, "--urls", url, "--Firecloud:Nodes:0", shared.Cluster.Addresses[0]);
        info.WorkingDirectory = _folder;
        await using var app = ServerProcess.Start(info);
        await Polling.UntilAsync(
            () => !app.IsRunning || app.Log.Contains("Application started", StringComparison.Ordinal),
            "the application has started"
        );
        Assert.True(app.IsRunning, app.Log);
        using var browser = new HttpClient();
        using var response = await browser.GetAsync(url);
        Assert.True(response.IsSuccessStatusCode, app.Log);
        Assert.Equal("hello 7", await response.Content.ReadAsStringAsync());
        Assert.Equal("Healthy", await browser.GetStringAsync($"{url}/health"));
    }

    public void Dispose() => Directory.Delete(_folder, recursive: true);
}
