using System.Collections.Concurrent;
using System.Runtime.InteropServices;
using Firecloud.Lab.Network;
using Firecloud.TestSupport.Network;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests;

/// <summary>Something that a test needs in addition to the .NET SDK. <c>scripts/test.sh</c> lists the packages.</summary>
internal enum Needs
{
    Celery,
    Chromium,
    CondaPython,
    Containers,
    DeploymentTools,
    Emulators,
    Fonts,
    Gcc,
    Git,
    HAProxy,
    Helm,
    Kubernetes,
    Mount,
    NativeCompiler,
    NetworkNamespaces,
    Node,
    NpmPackages,
    OpenSsl,
    PhpPackages,
    Promtool,
    Python,
    PythonRedis,
    RecentRedis,
    Redis,
    Restic,
    SeaweedFs,
    Script,
    Setsid,
    Sidekiq,
    Strace,
    Systemd,
    TunDevice,
    Unshare,
}

/// <summary>Marks a test that is skipped, with the reason, if one of its prerequisites is missing.</summary>
[AttributeUsage(AttributeTargets.Method)]
internal sealed class ConditionalFactAttribute : FactAttribute
{
    public ConditionalFactAttribute(params Needs[] needs) => Skip = Prerequisites.GetSkipReason(needs);
}

/// <summary>Marks a theory that is skipped, with the reason, if one of its prerequisites is missing.</summary>
[AttributeUsage(AttributeTargets.Method)]
internal sealed class ConditionalTheoryAttribute : TheoryAttribute
{
    public ConditionalTheoryAttribute(params Needs[] needs) => Skip = Prerequisites.GetSkipReason(needs);
}

/// <summary>Checks each prerequisite once per test run.</summary>
internal static class Prerequisites
{
    /// <summary>The path of the system Python interpreter, which can import the Python packages that Debian installs.</summary>
    public const string SystemPython = "/usr/bin/python3";

    /// <summary>The path of the Python interpreter that <c>scripts/test.sh</c> installs with packages from conda-forge.</summary>
    public static readonly string CondaPython = Path.Combine(Command.Root, ".firecloud/python/bin/python");

    /// <summary>The path of Redis 8.8 or later, which <c>scripts/test.sh</c> installs from conda-forge.</summary>
    public static readonly string RecentRedis = Path.Combine(Command.Root, ".firecloud/redis/bin/redis-server");

    /// <summary>The directory of the client scripts and their npm packages.</summary>
    public static readonly string ClientsDirectory = Path.Combine(Command.Root, "Firecloud.IntegrationTests/Resp/Clients");

    private static readonly ConcurrentDictionary<Needs, string?> Reasons = [];

    /// <summary>Describes the first missing prerequisite, or returns null if all are available.</summary>
    public static string? GetSkipReason(params Needs[] needs) =>
        needs.Select(need => Reasons.GetOrAdd(need, Check)).FirstOrDefault(reason => reason is not null);

    private static string? Check(Needs need) =>
        need switch
        {
            Needs.Celery => Find("python3") ?? Run(SystemPython, "-I", "-c", "import celery, redis"),
            Needs.Chromium => Find("chromium"),
            Needs.CondaPython => CheckCondaPython(),
            Needs.Containers => CheckContainers(),
            Needs.DeploymentTools => Find("tar", "gzip", "getent", "useradd", "curl", "cmp", "nsenter", "setsid", "/bin/kill"),
            Needs.Emulators => Find("wine", "qemu-aarch64", "musl-gcc", "micromamba"),
            Needs.Fonts => CheckFonts(),
            Needs.Gcc => CheckLinux() ?? Find("gcc") ?? CheckCHeaders(),
            Needs.Git => CheckLinux() ?? Find("git"),
            Needs.HAProxy => Find("haproxy"),
            Needs.Helm => Find("helm"),
            Needs.Restic => CheckLinux() ?? Find("restic"),
            Needs.SeaweedFs => Find("weed"),
            Needs.Kubernetes => Find("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubectl"),
            Needs.Mount => CheckLinux() ?? CheckRoot() ?? Find("mount", "umount") ?? CheckMount(),
            Needs.NativeCompiler => GetSkipReason(Needs.Gcc) ?? Find("make") ?? CheckAotCompiler(),
            Needs.NetworkNamespaces => LabNetwork.UnsupportedReason,
            Needs.Node => Find("node"),
            Needs.NpmPackages => Find("node", "npm") ?? CheckNpmPackages(),
            Needs.OpenSsl => Find("openssl"),
            Needs.PhpPackages => Find("php") ?? CheckPhpPackages(),
            Needs.Promtool => Find("promtool"),
            Needs.Python => Find("python3"),
            Needs.PythonRedis => Find("python3") ?? Run(SystemPython, "-I", "-c", "import redis"),
            Needs.RecentRedis => File.Exists(RecentRedis)
                ? null
                : "Redis 8.8 is missing. Run `scripts/test.sh --soak --install`.",
            Needs.Redis => Find("redis-server", "redis-cli", "redis-benchmark"),
            Needs.Script => CheckLinux() ?? Find("script"),
            Needs.Setsid => Find("setsid"),
            Needs.Sidekiq => Find("ruby", "sidekiq"),
            Needs.Strace => Find("strace"),
            Needs.Systemd => Find("systemd-analyze"),
            Needs.TunDevice => DelayedNetwork.UnsupportedReason,
            Needs.Unshare => GetSkipReason(Needs.Mount) ?? Find("unshare", "setpriv"),
            _ => throw new ArgumentOutOfRangeException(nameof(need)),
        };

    private static string? CheckLinux() => OperatingSystem.IsLinux() ? null : "Linux is required.";

    private static string? CheckRoot() => Environment.IsPrivilegedProcess ? null : "Root privileges are required.";

    // Debian's gcc package only recommends the headers of the C library.
    private static string? CheckCHeaders() => Run("gcc", "-fsyntax-only", "-include", "stdio.h", "-x", "c", "/dev/null");

    private static string? CheckCondaPython() =>
        File.Exists(CondaPython)
            ? null
            : "The Python environment is missing. Run `scripts/test.sh --soak --install` to create it.";

    private static string? CheckPhpPackages() =>
        Run("php", "-r", "new Redis(); require 'Illuminate/autoload.php';")
        ?? Run("php", "-r", "require 'Symfony/Component/Messenger/Bridge/Redis/autoload.php';");

    // In an unprivileged container, even root cannot mount a file system.
    private static string? CheckMount()
    {
        using var directory = new WorkDirectory();
        return Run("mount", "-t", "tmpfs", "tmpfs", directory.Path) ?? Run("umount", directory.Path);
    }

    // Checks that a container can be started. The container uses the host's root file system, so it needs no image.
    private static string? CheckContainers()
    {
        var runtime = Path.Combine(Command.Root, "Firecloud.IntegrationTests/Containers/oci-runtime.py");
        return CheckRoot()
            ?? Find("podman", "podman-compose", "docker-registry", "runc", "python3", "tar", "ldd")
            ?? Run("podman", "--runtime", runtime, "run", "--rm", "--network", "podman", "--rootfs", "/:O", "true");
    }

    private static string? CheckFonts() =>
        Directory.Exists("/usr/share/fonts")
        && Directory.EnumerateFiles("/usr/share/fonts", "*.ttf", SearchOption.AllDirectories).Any()
            ? null
            : "No font is installed.";

    // Looks for the Native AOT compiler in the NuGet cache, because building the tests does not restore that package.
    private static string? CheckAotCompiler()
    {
        var architecture = RuntimeInformation.ProcessArchitecture.ToString().ToLowerInvariant();
        var packages = Environment.GetEnvironmentVariable("NUGET_PACKAGES")
            ?? Path.Combine(Environment.GetFolderPath(Environment.SpecialFolder.UserProfile), ".nuget", "packages");
        return Directory.Exists(Path.Combine(packages, $"runtime.linux-{architecture}.microsoft.dotnet.ilcompiler"))
            ? null
            : "The Native AOT compiler is missing. Run `make -C integrations/lib739kv` to restore it.";
    }

    private static string? CheckNpmPackages()
    {
        // npm writes this file at the end of an installation. A missing file has a modification time in the year 1601.
        var installed = File.GetLastWriteTimeUtc(Path.Combine(ClientsDirectory, "node_modules", ".package-lock.json"));
        return installed >= File.GetLastWriteTimeUtc(Path.Combine(ClientsDirectory, "package-lock.json"))
            ? null
            : $"The npm packages are missing or out of date. Run `npm ci --prefix {ClientsDirectory}` to install them.";
    }

    private static string? Find(params string[] programs) =>
        programs.FirstOrDefault(program => !Command.IsInstalled(program)) is { } missing ? $"{missing} is not installed." : null;

    private static string? Run(string program, params string[] arguments)
    {
        try
        {
            var run = Command.Run(Command.Program(program, arguments));
            return run.ExitCode == 0 ? null : $"{program} failed: {run.Errors.Trim().ReplaceLineEndings("; ")}";
        }
        catch (Exception e) when (e is SetupException or TimeoutException)
        {
            return e.Message.ReplaceLineEndings("; ");
        }
    }
}
