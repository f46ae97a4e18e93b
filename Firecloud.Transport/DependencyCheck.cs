using System.Diagnostics.CodeAnalysis;
using System.Reflection;

namespace Firecloud.Transport;

/// <summary>Verifies at startup that the assemblies referenced by a library can be loaded.</summary>
/// <remarks>
/// Without this check, a missing or outdated assembly would first fail inside Akka's actors, which report the failure as an
/// unreachable peer.
/// </remarks>
internal static class DependencyCheck
{
    /// <summary>
    /// Returns an error message for the first referenced assembly that cannot be loaded, or null if all references load.
    /// </summary>
    /// <param name="library">The assembly whose references are checked.</param>
    /// <param name="load">The function that loads a referenced assembly.</param>
    [UnconditionalSuppressMessage("Trimming", "IL2026", Justification = "Trimming only removes references that are unused.")]
    [UnconditionalSuppressMessage("SingleFile", "IL3000", Justification = "The empty location identifies such a build.")]
    public static string? FindError(Assembly library, Func<AssemblyName, Assembly> load)
    {
        // A native AOT or single-file build has all assemblies in one file, so no reference can be missing.
        if (library.Location.Length == 0)
            return null;
        foreach (var reference in library.GetReferencedAssemblies())
        {
            try
            {
                load(reference);
            }
            catch (Exception e) when (e is IOException or BadImageFormatException)
            {
                var name = library.GetName();
                return $"The installation is incomplete: {name.Name} {name.Version} requires {reference.Name} {reference.Version} or later, "
                    + $"which cannot be loaded ({e.Message.Split('\n')[0]}). Reference that version in the application's project.";
            }
        }
        return null;
    }
}
