using System.Runtime.InteropServices;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Native;

/// <summary>
/// Marks a test that builds lib739kv.so and C programs. If a build tool is missing, the test is skipped with a reason that names
/// the tool.
/// </summary>
[AttributeUsage(AttributeTargets.Method)]
internal sealed class NativeFactAttribute : FactAttribute
{
    private static readonly string? SkipReason = GetSkipReason();

    public NativeFactAttribute() => Skip = SkipReason;

    private static string? GetSkipReason()
    {
        if (!OperatingSystem.IsLinux())
            return "lib739kv.so is supported only on Linux.";
        foreach (var program in new[] { "make", "gcc" })
        {
            if (!Command.IsInstalled(program))
                return $"{program} is not installed. Install it, or run scripts/test.sh, which tries to install it.";
        }
        // Building the tests does not restore the Native AOT compiler package, so check that the package is in the NuGet cache.
        var compiler =
            $"runtime.linux-{RuntimeInformation.ProcessArchitecture.ToString().ToLowerInvariant()}.microsoft.dotnet.ilcompiler";
        return Directory.Exists(Path.Combine(GetNuGetPackageDirectory(), compiler))
            ? null
            : $"The Native AOT compiler (NuGet package {compiler}) is missing. Run scripts/test.sh or `make -C integrations/lib739kv` to restore it.";
    }

    private static string GetNuGetPackageDirectory() =>
        Environment.GetEnvironmentVariable("NUGET_PACKAGES")
        ?? Path.Combine(Environment.GetFolderPath(Environment.SpecialFolder.UserProfile), ".nuget", "packages");
}
