// Tests the NuGet packages as a new user would use them: the README example in a new project, the samples, and the .NET tool. The
// projects are built outside the repository, so the repository's build settings do not apply.
using System.Diagnostics;
using System.IO.Compression;
using System.Runtime.InteropServices;
using System.Security.Cryptography;
using System.Text.RegularExpressions;
using System.Xml.Linq;
using Firecloud.IntegrationTests.Processes;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Docs;

/// <summary>
/// A fixture that packs the current build and copies the samples next to the packages in a temporary directory.
/// </summary>
public sealed class PackedSamples : IAsyncLifetime
{
    public string Folder { get; } = Directory.CreateTempSubdirectory("firecloud-samples-").FullName;

    public string Packages => Path.Combine(Folder, "packages");

    public async Task InitializeAsync()
    {
        foreach (var file in Directory.GetFiles(Path.Combine(Command.Root, "samples"), "*", SearchOption.AllDirectories))
        {
            var path = Path.GetRelativePath(Path.Combine(Command.Root, "samples"), file);
            if (path.Split('/').Any(part => part is "bin" or "obj" or "packages"))
                continue;
            Directory.CreateDirectory(Path.GetDirectoryName(Path.Combine(Folder, path))!);
            File.Copy(file, Path.Combine(Folder, path));
        }
        // Delete the cached Firecloud packages. Packages from an earlier build have the same version, so NuGet would use them
        // instead of the new ones.
        var packageCache = (await RunAsync(Command.Root, "nuget", "locals", "global-packages", "--list"))
            .Output.Split(": ")[1]
            .Trim();
        foreach (var old in Directory.GetDirectories(packageCache, "firecloud*"))
            Directory.Delete(old, recursive: true);
        await DotnetSdk.PackAsync("packages", Packages);
    }

    public Task DisposeAsync()
    {
        Directory.Delete(Folder, recursive: true);
        return Task.CompletedTask;
    }

    /// <summary>Builds a sample and returns the path of its assembly.</summary>
    public async Task<string> BuildAsync(string sample)
    {
        var directory = Path.Combine(Folder, sample);
        if (NewestDependencies.AreRequested)
            await NewestDependencies.ReferenceAsync(directory);
        var built = await RunAsync(directory, "build", "--nologo", "-o", "out", "-warnaserror:MSB3277");
        Assert.True(built.ExitCode == 0, $"{built}");
        return Path.Combine(directory, "out", $"{sample}.dll");
    }

    public static ProcessStartInfo Dotnet(string directory, params string[] arguments)
    {
        var info = Command.Program("dotnet", arguments);
        info.WorkingDirectory = directory;
        return info;
    }

    internal static Task<ProcessResult> RunAsync(string directory, params string[] arguments) =>
        DotnetSdk.RunAsync(Dotnet(directory, arguments));
}

[Trait("Category", "Extended")]
public sealed partial class PackagedSampleTests(SharedCluster shared, PackedSamples samples)
    : IClassFixture<SharedCluster>,
        IClassFixture<PackedSamples>
{
    private readonly string _node = shared.Cluster.Addresses[0];

    [Fact]
    public async Task Readme_example_runs_from_the_NuGet_package_and_fails_clearly_if_a_dependency_is_missing()
    {
        var sample = CSharpCodeBlock()
            .Match(await File.ReadAllTextAsync(Path.Combine(Command.Root, "README.md")))
            .Groups[1]
            .Value;
        var nodes = shared.Cluster.Addresses;
        sample = sample
            .Replace("127.0.0.1:8808", nodes[0], StringComparison.Ordinal)
            .Replace("127.0.0.1:8811", nodes[3], StringComparison.Ordinal);
        Assert.Contains($"[\"{nodes[0]}\", \"{nodes[3]}\"]", sample, StringComparison.Ordinal);
        var created = await PackedSamples.RunAsync(samples.Folder, "new", "console", "-o", "readme", "--no-restore");
        Assert.True(created.ExitCode == 0, $"{created}");
        var directory = Path.Combine(samples.Folder, "readme");
        var added = await PackedSamples.RunAsync(directory, "add", "package", "Firecloud.Client");
        Assert.True(added.ExitCode == 0, $"{added}");
        await File.WriteAllTextAsync(Path.Combine(directory, "Program.cs"), sample);

        var program = await samples.BuildAsync("readme");
        var run = await PackedSamples.RunAsync(directory, program);
        Assert.True(run.ExitCode == 0, $"{run}");
        Assert.Matches(@"^hello, version 1\.\S+\s+visit \d+\s+$", run.Output);

        // Delete deps.json. Otherwise, the .NET host would report the missing assembly before Firecloud's own dependency check
        // runs.
        File.Delete(Path.ChangeExtension(program, ".deps.json"));
        File.Delete(Path.Combine(directory, "out", "Google.Protobuf.dll"));
        var broken = await PackedSamples.RunAsync(directory, program);
        Assert.NotEqual(0, broken.ExitCode);
        Assert.Contains("The installation is incomplete: Firecloud.Transport", broken.Errors, StringComparison.Ordinal);
        Assert.Contains("requires Google.Protobuf 3.", broken.Errors, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Console_sample_runs_and_its_assemblies_stay_below_10_MB()
    {
        var program = await samples.BuildAsync("console");
        var bytes = new DirectoryInfo(Path.GetDirectoryName(program)!).EnumerateFiles("*.dll").Sum(file => file.Length);
        Assert.InRange(bytes, 1, 10_000_000); // Limits the size that the client library adds to an application.
        AssertConsoleSampleOutput(await PackedSamples.RunAsync(samples.Folder, program, _node));
    }

    [Fact]
    public async Task Etcd_sample_loses_no_order_through_kills_pauses_restarts_and_a_restore() =>
        await MoveFromEtcdScenario.RunAsync(await samples.BuildAsync("move-from-etcd"));

    // This test uses trimming as a faster substitute for Native AOT: with dynamic code disabled, the restrictions are the same.
    // The build still takes about a minute, so the test is excluded from the default run. That run relies on the trimming and AOT
    // analyzers instead.
    [Fact, Trait("Category", "Soak")]
    public async Task Console_sample_runs_when_it_is_trimmed()
    {
        var published = await PackedSamples.RunAsync(
            Path.Combine(samples.Folder, "console"),
            [
                .. (string[])["publish", "--nologo", "-r", RuntimeInformation.RuntimeIdentifier],
                .. (string[])["--self-contained", "-o", "trimmed", "-p:PublishTrimmed=true", "-p:DynamicCodeSupport=false"],
            ]
        );
        Assert.True(published.ExitCode == 0, $"{published}");
        // Firecloud assemblies must cause no trimming warnings.
        Assert.DoesNotContain("'Firecloud.", published.Output, StringComparison.Ordinal);
        AssertConsoleSampleOutput(
            await Command.RunAsync(Command.Program(Path.Combine(samples.Folder, "console", "trimmed", "console"), _node))
        );
    }

    private static void AssertConsoleSampleOutput(ProcessResult run)
    {
        Assert.True(run.ExitCode == 0, $"{run}");
        Assert.Matches(@"^hello\s+run \d\s+acquired the lock with fencing token \w{58}\s+found key greeting\s+$", run.Output);
    }

    [Fact]
    public async Task Web_sample_serves_its_health_counter_and_cache_endpoints()
    {
        // Reset the counter, because the README example increments the same key.
        await shared.Cluster.Client.DeleteAsync("visits");
        var url = $"http://127.0.0.1:{FreePorts.Tcp(1)[0]}";
        await using var app = ServerProcess.Start(
            PackedSamples.Dotnet(
                Path.Combine(samples.Folder, "web"),
                await samples.BuildAsync("web"),
                "--urls",
                url,
                "--Firecloud:Nodes:0",
                _node
            )
        );
        await WaitForLogAsync(app, "Application started");
        using var browser = new HttpClient();
        Assert.Equal("Healthy", await browser.GetStringAsync($"{url}/health"));
        Assert.Equal("1", await browser.GetStringAsync($"{url}/visits"));
        Assert.Equal("1", await browser.GetStringAsync($"{url}/basket"));
        Assert.Equal("2", await browser.GetStringAsync($"{url}/basket"));
        Assert.Equal(await browser.GetStringAsync($"{url}/time"), await browser.GetStringAsync($"{url}/time"));
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Moving_the_sample_from_Redis_keeps_a_login_a_session_a_cache_entry_and_a_job()
    {
        using var sample = new MoveFromRedisSample(await samples.BuildAsync("move-from-redis"));
        await sample.MoveAsync();
    }

    [Fact]
    public async Task Console_project_with_the_client_can_create_a_service_collection()
    {
        const string Source = "Console.Write(new Microsoft.Extensions.DependencyInjection.ServiceCollection().Count);";
        var program = await BuildProgramAsync("services", "Firecloud.Client", Source, template: "console");

        var run = await PackedSamples.RunAsync(samples.Folder, program);
        Assert.True(run is { ExitCode: 0, Output: "0" }, $"{run}");
    }

    [Fact]
    public async Task Hybrid_cache_passes_its_startup_check_and_removes_an_entry_by_tag()
    {
        const string Source = """
            using Microsoft.Extensions.Caching.Hybrid;

            var services = new ServiceCollection().AddFirecloud(args[0]);
            services.AddFirecloudHybridCache();
            await using var provider = services.BuildServiceProvider();
            var cache = provider.GetRequiredService<HybridCache>();
            await cache.SetAsync("page", "old", tags: ["tag"]);
            Console.WriteLine(await cache.GetOrCreateAsync("page", _ => ValueTask.FromResult("new"), tags: ["tag"]));
            await cache.RemoveByTagAsync("tag");
            Console.WriteLine(await cache.GetOrCreateAsync("page", _ => ValueTask.FromResult("new"), tags: ["tag"]));
            """;
        var program = await BuildProgramAsync("hybrid", "Firecloud.Extensions", Source);

        var run = await PackedSamples.RunAsync(samples.Folder, program, _node);
        Assert.True(run is { ExitCode: 0, Output: "old\nnew\n" }, $"{run}");
    }

    [Fact]
    public async Task Aspire_sample_passes_its_failover_test_without_any_package_source()
    {
        var directory = Path.Combine(samples.Folder, "aspire", "Tests");
        var built = await PackedSamples.RunAsync(directory, "build", "--nologo");
        Assert.True(built.ExitCode == 0, $"{built}");
        await File.WriteAllTextAsync(
            Path.Combine(samples.Folder, "aspire", "nuget.config"),
            "<configuration><packageSources><clear /></packageSources></configuration>"
        );
        var info = PackedSamples.Dotnet(directory, "test", "--no-build", "-l", "console;verbosity=normal");
        info.Environment.Remove("VSTEST_DISABLE_STANDARD_OUTPUT_FORWARDING"); // Show the node logs if the test fails.
        var run = await DotnetSdk.RunAsync(info);
        Assert.True(run.ExitCode == 0 && run.Output.Contains("Passed: 2", StringComparison.Ordinal), $"{run}");
    }

    [Fact]
    public void Aspire_package_has_the_native_libraries_of_every_platform()
    {
        using var package = ZipFile.OpenRead(Directory.GetFiles(samples.Packages, "Firecloud.Aspire.Hosting.*.nupkg").Single());
        var libraries = package
            .Entries.Select(entry => entry.FullName.Split('/'))
            .Where(path => path is ["host", "runtimes", _, "native", _])
            .Select(path => $"{path[2]}/{path[4]}");
        Assert.Equal(
            [
                "linux-arm64/liblua54.so",
                "linux-arm64/librocksdb.so",
                "linux-x64/liblua54.so",
                "linux-x64/librocksdb.so",
                "osx-arm64/librocksdb.dylib",
                "osx-x64/librocksdb.dylib",
                "osx/liblua54.dylib",
                "win-x64/lua54.dll",
                "win-x64/rocksdb.dll",
            ],
            libraries.Order(StringComparer.Ordinal)
        );
    }

    [Fact]
    public async Task Testing_package_runs_a_cluster_and_scripts_without_the_dependencies_of_a_production_node()
    {
        const string Source = """
            await using var cluster = await Firecloud.Testing.FirecloudTestCluster.StartAsync(3);
            await cluster.Client.PutAsync("k", "v");
            await cluster.RestartNodeAsync(0);
            using var redis = new System.Net.Sockets.TcpClient();
            await redis.ConnectAsync(System.Net.IPEndPoint.Parse(await cluster.StartRedisAsync()));
            redis.GetStream().Write("INFO everything\r\nEVAL 'return #cmsgpack.pack(1)' 0\r\nGET k\r\nQUIT\r\n"u8);
            Console.Write(await new StreamReader(redis.GetStream()).ReadToEndAsync());
            """;
        var program = await BuildProgramAsync("testing", "Firecloud.Testing", Source);

        var run = await PackedSamples.RunAsync(samples.Folder, program);
        Assert.True(run.ExitCode == 0, $"{run}");
        Assert.Matches(@"(?s)redis_version.*:1\s+\$1\s+v\s+\+OK", run.Output);
        var dependencies = await File.ReadAllTextAsync(Path.ChangeExtension(program, ".deps.json"));
        Assert.DoesNotMatch(@"RocksDB|OpenTelemetry|BouncyCastle|Akka\.Cluster", dependencies);
    }

    [Fact]
    public async Task Shop_sample_stores_and_projects_an_event_and_recovers_it_at_a_new_address_after_a_crash()
    {
        var program = await samples.BuildAsync("shop");
        var ports = FreePorts.Tcp(3);
        var url = $"http://127.0.0.1:{ports[0]}";
        using var browser = new HttpClient();
        await using (var crashed = await StartAsync(ports[1]))
        {
            using var added = await browser.PostAsync($"{url}/carts/ada/tea", null);
            Assert.True(added.IsSuccessStatusCode, crashed.Log);
            await Polling.UntilAsync(async () => await browser.GetStringAsync($"{url}/totals/tea") == "1", () => crashed.Log);
        }
        await using var replacement = await StartAsync(ports[2]);
        Assert.Equal("""{"items":["tea"]}""", await browser.GetStringAsync($"{url}/carts/ada"));

        async Task<ServerProcess> StartAsync(int managementPort)
        {
            var directory = Path.GetDirectoryName(program)!;
            var info = PackedSamples.Dotnet(directory, program, "--urls", url, $"--management-port={managementPort}");
            info.Environment["ConnectionStrings__Firecloud"] = _node;
            var app = ServerProcess.Start(info);
            await WaitForLogAsync(app, "Application started");
            return app;
        }
    }

    [Fact]
    public async Task Shop_sample_includes_no_storage_engine()
    {
        var output = Path.GetDirectoryName(await samples.BuildAsync("shop"))!;
        var files = Directory.GetFiles(output, "*", SearchOption.AllDirectories).Select(Path.GetFileName);
        Assert.DoesNotContain(files, name => name!.Contains("rocksdb", StringComparison.OrdinalIgnoreCase));
    }

    // The package must not depend on the Ceen.Httpd version that this repository pins, because that version would break
    // applications that start Akka.Management themselves.
    [Fact]
    public void Discovery_package_does_not_raise_the_version_of_the_management_web_server()
    {
        var path = Directory.GetFiles(samples.Packages, "Firecloud.Akka.Discovery.*.nupkg").Single();
        using var package = ZipFile.OpenRead(path);
        using var manifest = new StreamReader(package.GetEntry("Firecloud.Akka.Discovery.nuspec")!.Open());
        Assert.DoesNotContain("Ceen.Httpd", manifest.ReadToEnd(), StringComparison.Ordinal);
    }

    [Fact]
    public void Extensions_package_does_not_require_the_ASP_NET_Core_runtime()
    {
        using var package = ZipFile.OpenRead(Directory.GetFiles(samples.Packages, "Firecloud.Extensions.*.nupkg").Single());
        using var reader = new StreamReader(package.GetEntry("Firecloud.Extensions.nuspec")!.Open());
        var manifest = reader.ReadToEnd();
        Assert.DoesNotContain("frameworkReference", manifest, StringComparison.Ordinal);
        Assert.Contains("\"Microsoft.Extensions.Caching.Memory\"", manifest, StringComparison.Ordinal);
    }

    [Fact]
    public void Every_package_has_a_checksum_the_license_the_notices_and_exact_Firecloud_dependencies()
    {
        var checksums = File.ReadAllLines(Path.Combine(samples.Packages, "SHA256SUMS"));
        var dependencies = 0;
        foreach (var path in Directory.GetFiles(samples.Packages, "*.nupkg"))
        {
            var hash = Convert.ToHexStringLower(SHA256.HashData(File.ReadAllBytes(path)));
            Assert.Contains($"{hash}  {Path.GetFileName(path)}", checksums);
            using var package = ZipFile.OpenRead(path);
            Assert.NotNull(package.GetEntry("LICENSE"));
            Assert.NotNull(package.GetEntry("THIRD-PARTY-NOTICES"));
            using var manifest = package.Entries.Single(entry => Path.GetExtension(entry.Name) == ".nuspec").Open();
            var elements = XDocument.Load(manifest).Descendants().ToLookup(element => element.Name.LocalName);
            foreach (var dependency in elements["dependency"])
            {
                if (!dependency.Attribute("id")!.Value.StartsWith("Firecloud", StringComparison.OrdinalIgnoreCase))
                    continue;
                Assert.Equal($"[{elements["version"].Single().Value}]", dependency.Attribute("version")!.Value);
                dependencies++;
            }
        }
        Assert.NotEqual(0, dependencies);
    }

    [Fact]
    public void Notices_name_every_third_party_assembly_of_the_tool()
    {
        var notices = File.ReadAllText(Path.Combine(Command.Root, "THIRD-PARTY-NOTICES"));
        using var package = ZipFile.OpenRead(Directory.GetFiles(samples.Packages, "firecloud.linux-*.nupkg").Single());
        Assert.All(package.Entries.Where(entry => Path.GetExtension(entry.Name) == ".dll"), entry =>
            Assert.Contains(entry.Name.Split('.')[0], notices, StringComparison.Ordinal)
        );
    }

    [Fact]
    public async Task Dotnet_tool_installs_the_libraries_of_one_platform_and_runs_a_node_and_a_client_command()
    {
        var installed = await PackedSamples.RunAsync(
            samples.Folder,
            ["tool", "install", "firecloud", "--tool-path", "tools", "--source", samples.Packages]
        );
        Assert.True(installed.ExitCode == 0, $"{installed}");
        var libraries = Directory.GetFiles(Path.Combine(samples.Folder, "tools"), "lib*", SearchOption.AllDirectories);
        Assert.Equal(["liblua54.so", "librocksdb.so"], libraries.Select(path => new FileInfo(path).Name).Order());
        var firecloud = Path.Combine(samples.Folder, "tools", "firecloud");
        var address = $"127.0.0.1:{FreePorts.Udp(1)[0]}";
        await using var node = ServerProcess.Start(Command.Program(firecloud, "0", address, "--memory"));
        await WaitForLogAsync(node, "This node is an initial member");
        var put = Command.Program(firecloud, "put", "greeting", "hello");
        put.Environment["FIRECLOUD_NODES"] = address;
        var result = await Command.RunAsync(put);
        Assert.True(result.ExitCode == 0, $"{result}\n{node.LogTail}");
    }

    private async Task<string> BuildProgramAsync(string name, string package, string source, string template = "web")
    {
        var directory = Directory.CreateDirectory(Path.Combine(samples.Folder, name)).FullName;
        var project = await File.ReadAllTextAsync(Path.Combine(samples.Folder, template, $"{template}.csproj"));
        project = project.Replace("Firecloud.Extensions", package, StringComparison.Ordinal);
        await File.WriteAllTextAsync(Path.Combine(directory, $"{name}.csproj"), project);
        await File.WriteAllTextAsync(Path.Combine(directory, "Program.cs"), source);
        return await samples.BuildAsync(name);
    }

    private static async Task WaitForLogAsync(ServerProcess process, string expectedText)
    {
        await Polling.UntilAsync(
            () => !process.IsRunning || process.Log.Contains(expectedText, StringComparison.Ordinal),
            () => process.Log
        );
        Assert.True(process.Log.Contains(expectedText, StringComparison.Ordinal), process.Log);
    }

    [GeneratedRegex("```csharp\n(using Firecloud.Client;.*?)```", RegexOptions.Singleline)]
    private static partial Regex CSharpCodeBlock();
}
