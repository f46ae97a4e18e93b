using System.Runtime.Versioning;

namespace Firecloud.Common.Runtime;

/// <summary>Selects between the code for Linux and the portable code that macOS and Windows run.</summary>
internal static class Platform
{
    /// <summary>The environment variable that tests set to 1 to run the portable code on Linux.</summary>
    public const string PortableVariable = "FIRECLOUD_PORTABLE";

    /// <summary>Gets whether the process may use Linux-specific APIs.</summary>
    [SupportedOSPlatformGuard("linux")]
    public static bool UsesLinuxApis { get; } =
        OperatingSystem.IsLinux() && Environment.GetEnvironmentVariable(PortableVariable) != "1";
}
